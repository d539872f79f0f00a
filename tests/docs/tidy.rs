//! Checks the layers of `src`, the names in it, and the links between pages.
//!
//! These tests read the repository as text, and start no node.

#![cfg(test)]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The layers within a crate, and those of the same crate that each may use. Cargo keeps the crates apart.
const LAYERS: &[(&str, &[&str])] = &[
    ("core/crdt", &[]),
    ("core/playback", &["crdt"]),
    ("core/store", &["crdt"]),
    ("core/deferral", &["crdt", "playback"]),
    ("core/admission", &["crdt", "deferral", "driver", "playback"]),
    ("core/membership", &["crdt"]),
    ("core/replica", &["crdt", "store"]),
    ("core/cells", &["crdt", "playback", "replica", "store"]),
    ("core/driver", &["cells", "crdt", "playback", "replica", "store"]),
    ("http/listener", &[]),
    ("http/problems", &[]),
    ("http/auth", &["listener", "problems"]),
    ("http/server", &["auth", "listener", "problems"]),
    ("http/api", &["auth", "listener", "problems", "server"]),
    ("http/admin", &["auth", "listener", "problems", "server"]),
];

/// The crates and folders that are one layer.
const SINGLE_LAYERS: &[&str] = &["cli/config", "rocks", "transport", "util"];

/// Files and folders at the top level, besides hidden ones.
const TOP_LEVEL: &[&str] = &[
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "README.md",
    "cluster",
    "docs",
    "simulations",
    "src",
    "tests",
];

#[test]
fn public_types_have_unique_names() {
    let mut files = BTreeMap::<_, Vec<_>>::new();
    for file in rust_files("src") {
        for (_, line) in code_lines(&file) {
            let words: Vec<_> = line.split(is_separator).collect();
            if let ["pub", "struct" | "enum" | "trait", name, ..] = words[..] {
                files.entry(name.to_owned()).or_default().push(show(&file));
            }
        }
    }
    files.retain(|_, files| files.len() > 1);
    assert!(files.is_empty(), "rename all but one: {files:?}");
}

#[test]
fn layers_use_only_the_layers_that_they_may_use() {
    let mut violations = Vec::new();
    for &(layer, allowed) in LAYERS {
        for file in rust_files(Path::new("src").join(layer)) {
            for (number, path) in crate_paths(&file) {
                let of_crate = LAYERS.iter().filter(|(other, _)| crate_of(other) == crate_of(layer));
                let used = of_crate.map(|(layer, _)| module_of(layer));
                for name in used.filter(|name| is_in_module(&path, name)) {
                    if name != module_of(layer) && !allowed.contains(&name) {
                        violations.push(format!("{}:{number}: {layer} uses {name}", show(&file)));
                    }
                }
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// Endpoints share code through files without routes, so that each can be read on its own.
#[test]
fn files_with_routes_do_not_use_each_other() {
    let mut modules = Vec::new();
    for file in rust_files("src/http") {
        let has_routes = code_lines(&file).iter().any(|(_, line)| line.contains("#[utoipa::path("));
        // The module `routes` lists the routes of all others.
        if has_routes && module_path(&file) != "routes" {
            modules.push((module_path(&file), file));
        }
    }
    assert!(modules.len() > 15, "{modules:?}");
    let mut violations = Vec::new();
    for (module, file) in &modules {
        for (number, path) in crate_paths(file) {
            for (other, _) in &modules {
                if other != module && is_in_module(&path, other) {
                    violations.push(format!("{}:{number}: {module} uses {other}", show(file)));
                }
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// A module is a file or folder directly in a layer.
#[test]
fn modules_of_a_layer_have_no_import_cycle() {
    let mut cycles = Vec::new();
    let layers = LAYERS.iter().map(|(layer, _)| layer).chain(SINGLE_LAYERS);
    let mut layers: Vec<_> = layers.map(|layer| (*layer, module_imports(layer))).collect();
    // A folder of the node has state that the handle holds, and code that uses the handle. So its files count.
    layers.push(("node", file_imports("src/node")));
    for (layer, imports) in layers {
        for (module, used) in &imports {
            let back = used.iter().filter(|other| uses_indirectly(&imports, other, module));
            cycles.extend(back.map(|other| format!("{layer}::{module} uses {other}, which uses {module}")));
        }
    }
    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

/// Whether a module uses another one, directly or through others.
fn uses_indirectly(imports: &BTreeMap<String, BTreeSet<String>>, module: &str, searched: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = vec![module];
    while let Some(module) = open.pop() {
        if module == searched {
            return true;
        }
        if seen.insert(module) {
            open.extend(imports.get(module).into_iter().flatten().map(String::as_str));
        }
    }
    false
}

/// The other files of a crate whose items each of its files uses.
fn file_imports(folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut owners = BTreeMap::new();
    for file in rust_files(folder) {
        for (_, line) in code_lines(&file).into_iter().filter(|(_, line)| line.starts_with("pub")) {
            let mut words = line.split(is_separator);
            if words.any(|word| ["struct", "enum", "fn"].contains(&word)) {
                owners.insert(words.next().unwrap_or_default().to_owned(), show(&file));
            }
        }
    }
    let mut imports = BTreeMap::<_, BTreeSet<_>>::new();
    for file in rust_files(folder) {
        for (_, path) in crate_paths(&file) {
            let owner = path.rsplit("::").next().and_then(|name| owners.get(name));
            imports
                .entry(show(&file))
                .or_default()
                .extend(owner.filter(|owner| **owner != show(&file)).cloned());
        }
    }
    imports
}

/// The other modules of a layer that each of its modules uses.
fn module_imports(layer: &str) -> BTreeMap<String, BTreeSet<String>> {
    let folder = Path::new("src").join(layer);
    let (root, prefix) = match module_of(layer) {
        "" => ("lib.rs", String::new()),
        module => ("mod.rs", format!("{module}::")),
    };
    // The root exports each name from one module, so the name alone refers to that module.
    let exports = read(folder.join(root)).replace("self::", "");
    let mut owners = BTreeMap::new();
    for export in exports.split("pub use ").skip(1) {
        let Some((module, names)) = export.split(';').next().unwrap_or_default().split_once("::") else {
            continue;
        };
        for name in names.split(is_separator).filter(|name| !name.is_empty()) {
            owners.insert(name, module);
        }
    }
    let mut imports = BTreeMap::<_, BTreeSet<_>>::new();
    for file in rust_files(&folder) {
        let path = file.strip_prefix(&folder).expect("it is in the folder").with_extension("");
        let module = path.iter().next().expect("it has a name").to_string_lossy().into_owned();
        let used = imports.entry(module.clone()).or_default();
        for (_, path) in crate_paths(&file) {
            let Some(path) = path.strip_prefix(&prefix) else { continue };
            let first = path.split("::").next().unwrap_or_default();
            let name = owners.get(first).copied().unwrap_or(first);
            if name != module {
                used.insert(name.to_owned());
            }
        }
    }
    imports.retain(|module, _| !["lib", "mod", "tests"].contains(&module.as_str()));
    imports
}

#[test]
fn every_layer_is_in_the_table() {
    let layers: BTreeSet<_> = LAYERS.iter().map(|(layer, _)| Path::new("src").join(layer)).collect();
    for folder in ["src/core", "src/http"] {
        for path in fs::read_dir(folder).expect("the crate exists").flatten().map(|entry| entry.path()) {
            let is_layer = path.join("mod.rs").exists();
            assert!(!is_layer || layers.contains(&path), "add {} to LAYERS", show(&path));
        }
    }
}

/// A library that one crate exists for must not spread to the others.
#[test]
fn one_crate_has_rocksdb_one_has_quinn_and_one_has_http() {
    let mut manifests = files_in(Path::new("src"), "toml");
    manifests.push("Cargo.toml".into());
    for (library, owner) in
        [("rocksdb", "rocks"), ("quinn", "transport"), ("axum", "http"), ("hyper", "http")]
    {
        let users: Vec<_> = manifests.iter().filter(|manifest| depends_on(manifest, library)).collect();
        assert_eq!(users, [&Path::new("src").join(owner).join("Cargo.toml")], "{library}");
    }
}

fn depends_on(manifest: &Path, library: &str) -> bool {
    let text = read(manifest);
    let table = text.lines().skip_while(|line| *line != "[dependencies]").take_while(|line| !line.is_empty());
    table.filter_map(|line| line.split(['.', ' ']).next()).any(|name| name == library)
}

/// The compiler cannot point to the SDK when the API gets a new field.
#[test]
fn sdk_names_every_field_of_heartbeats_and_titles() {
    let document: serde_json::Value = read("docs/reference/openapi.json").parse().expect("it is JSON");
    for (schema, file, opening) in [
        ("Heartbeat", "js/sample.js", "export function toHeartbeat("),
        ("Title", "playmark.d.ts", "export interface Title {"),
    ] {
        let source = read(Path::new("src/clients/javascript").join(file));
        let block =
            source.lines().skip_while(|line| !line.starts_with(opening)).take_while(|line| *line != "}");
        let keys: BTreeSet<_> = block.filter_map(|line| line.trim().split(['?', ':']).next()).collect();
        let fields = document["components"]["schemas"][schema]["properties"].as_object().expect("an object");
        // The session token carries these.
        let in_token: &[_] =
            if schema == "Heartbeat" { &["profile", "content", "session", "device"] } else { &[] };
        for field in fields.keys().filter(|field| !in_token.contains(&field.as_str())) {
            assert!(keys.contains(field.as_str()), "the SDK's {file} lacks the field `{field}` of {schema}");
        }
    }
}

/// A new user runs the two commands before anything else.
#[test]
fn readme_starts_with_the_two_commands() {
    let readme = read("README.md");
    let first_block = pages::blocks(&readme).remove(0).code;
    let commands: Vec<_> = first_block.lines().filter_map(|line| line.split_whitespace().next()).collect();
    for command in ["cluster/up", "tests/run"] {
        assert!(commands.contains(&command), "the first commands in the README lack {command}");
    }
}

/// The book leaves out a page that its summary does not link.
#[test]
fn summary_links_every_page() {
    let index = "docs/SUMMARY.md";
    // Without `..`. Another test reports the links to missing files.
    let links = local_links(Path::new(index));
    let linked: BTreeSet<_> = links.iter().filter_map(|link| link.file.canonicalize().ok()).collect();
    let mut missing = files_in(Path::new("docs"), "md");
    missing.retain(|page| page != Path::new(index) && !linked.contains(&page.canonicalize().unwrap()));
    assert!(missing.is_empty(), "link these pages from {index}: {missing:?}");
}

#[test]
fn links_between_pages_are_valid() {
    let mut violations = Vec::new();
    for page in pages() {
        for Link { file, anchor } in local_links(&page) {
            if !file.exists() {
                violations.push(format!("{} links {}, which does not exist", show(&page), show(&file)));
            } else if let Some(anchor) = anchor
                && !heading_anchors(&file).contains(&anchor)
            {
                violations.push(format!("{} links #{anchor}, which {} lacks", show(&page), show(&file)));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// The target of a link or an image in the repository.
struct Link {
    file: PathBuf,
    anchor: Option<String>,
}

fn local_links(page: &Path) -> Vec<Link> {
    let folder = page.parent().expect("a page is in a folder");
    let mut links = Vec::new();
    for target in
        pages::without_blocks(&read(page)).split("](").skip(1).filter_map(|rest| rest.split(')').next())
    {
        if target.contains("://") || target.starts_with("mailto:") {
            continue;
        }
        let (path, anchor) = match target.split_once('#') {
            Some((path, anchor)) => (path, Some(anchor.to_owned())),
            None => (target, None),
        };
        let file = if path.is_empty() { page.to_owned() } else { folder.join(path) };
        links.push(Link { file, anchor });
    }
    links
}

/// The anchors that GitHub and mdBook give the headings of a page: `## TLS, keys` has `tls-keys`.
fn heading_anchors(page: &Path) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in pages::without_blocks(&read(page)).lines().filter(|line| line.starts_with('#')) {
        let mut anchor = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        anchor.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        anchors.insert(anchor);
    }
    anchors
}

/// A promise without its test would stay on the page.
#[test]
fn tests_that_pages_name_exist() {
    let mut sources = String::new();
    for file in ["cluster", "simulations", "src", "tests"].into_iter().flat_map(rust_files) {
        sources.push_str(&read(file));
    }
    for page in ["docs/CONTRIBUTING.md", "tests/README.md"] {
        for name in read(page).split('`').skip(1).step_by(2).filter(|code| code.matches('_').count() >= 4) {
            let function = name.rsplit("::").next().unwrap_or(name);
            assert!(sources.contains(&format!("fn {function}(")), "{page} names {name}, which is no test");
        }
    }
}

/// Otherwise a renamed file would give its tests for lost data a second chance.
#[test]
fn modules_that_are_never_repeated_exist() {
    let files = [rust_files("tests"), rust_files("cluster/tests")].concat();
    let names: BTreeSet<_> = files.iter().flat_map(|file| file.iter()).map(Path::new).collect();
    for pattern in read("tests/harness/never-repeated.txt").lines().filter(|line| line.starts_with('^')) {
        let (modules, _) = pattern.rsplit_once("::").expect("it names a module");
        for module in modules.split(['^', '(', '|', ')', ':']).filter(|module| !module.is_empty()) {
            let module = Path::new(module);
            assert!(names.contains(module) || names.contains(&*module.with_extension("rs")), "{pattern}");
        }
    }
}

/// The project has no public address yet, so a link to one is invented, and leads to a stranger or nowhere.
#[test]
fn no_file_names_an_address_of_the_project() {
    // In two parts, so that this file has none of them.
    let addresses =
        [["github.com/", "playmark"], ["ghcr.io/", "playmark"], ["playmark", "@"], ["playmark", ".io"]];
    let mut files = vec![PathBuf::from("Cargo.toml"), PathBuf::from("README.md")];
    for folder in ["cluster", "docs", "simulations", "src", "tests"] {
        files.extend(all_files_in(Path::new(folder)));
    }
    for file in files {
        // Pictures and films are not text.
        let Ok(text) = fs::read_to_string(&file) else { continue };
        for address in addresses.map(|parts| parts.concat()) {
            assert!(!text.contains(&address), "{} names {address}", show(&file));
        }
    }
}

/// `.ci/run` runs all steps at once, but on GitHub several jobs share them.
#[test]
fn nightly_workflow_runs_every_step() {
    let script = read("tests/run");
    let (basic, mut missing) = (steps_in(&script, "basic_steps"), steps_of_all(&script));
    let workflows = ["nightly", "ci"].map(|name| read(format!(".github/workflows/{name}.yml"))).concat();
    // Without arguments, the script runs the basic steps.
    assert!(workflows.contains("run: tests/run\n"));
    // `optimised` tests nothing.
    missing.retain(|step| !basic.contains(step) && *step != "optimised" && !runs_step(&workflows, step));
    assert!(missing.is_empty(), "add these steps to .github/workflows/nightly.yml: {missing:?}");
}

#[test]
fn full_run_leaves_out_only_the_basic_steps_that_it_repeats() {
    let script = read("tests/run");
    let (all, mut left_out) = (steps_of_all(&script), steps_in(&script, "basic_steps"));
    left_out.retain(|step| !all.contains(step));
    assert_eq!(left_out, ["unit", "core", "simulator", "network"]);
}

/// The steps of `tests/run all`.
fn steps_of_all(script: &str) -> Vec<&str> {
    let lists = steps_in(script, "all_steps").into_iter().map(|list| list.trim_matches(is_separator));
    lists.flat_map(|list| steps_in(script, list)).collect()
}

/// The items of an array in `tests/run`.
fn steps_in<'a>(script: &'a str, list: &str) -> Vec<&'a str> {
    let (_, rest) = script.split_once(&format!("\n{list}=(")).expect("the script has the list");
    let (steps, _) = rest.split_once(')').expect("the list ends");
    steps.split_whitespace().collect()
}

#[test]
fn pull_requests_and_releases_run_what_guards_data_and_the_api() {
    let ci = read(".github/workflows/ci.yml");
    assert!(ci.contains("\n  pull_request:"));
    for step in ["slow", "browser", "engines", "clients"] {
        assert!(runs_step(&ci, step), "{step}");
    }
    let (_, job) = ci.split_once("\n  compatibility:").expect("a job checks the API");
    assert!(job.contains("fetch-depth: 0") && job.contains("run: tests/interop/contract/compatibility/run"));
    let release = read(".github/workflows/release.yml");
    assert!(release.contains("uses: ./.github/workflows/ci.yml") && release.contains("needs: [test, build]"));
}

#[test]
fn contributing_says_which_workflow_runs_a_step() {
    let (page, script) = (read("docs/CONTRIBUTING.md"), read("tests/run"));
    let steps = script.lines().filter_map(|line| Some(line.strip_prefix("step_")?.split_once('(')?.0));
    for (when, workflow) in [("| on each pull request |", "ci"), ("| only at night |", "nightly")] {
        let row = page.lines().find(|line| line.starts_with(when)).expect("the page has the row");
        let workflow = read(format!(".github/workflows/{workflow}.yml"));
        for step in steps.clone() {
            assert_eq!(row.contains(&format!("`{step}`")), runs_step(&workflow, step), "{when} {step}");
        }
    }
}

/// Whether a command or a matrix of a workflow names a step of `tests/run`.
fn runs_step(workflow: &str, step: &str) -> bool {
    workflow.lines().map(str::trim_start).any(|line| {
        let is_in_matrix = line.starts_with("steps: [") || (line.starts_with("- ") && !line.contains(':'));
        let is_command = line.starts_with("- run: ") && line.contains("tests/run ");
        (is_in_matrix || is_command) && line.split(is_separator).any(|word| word == step)
    })
}

#[test]
fn changelog_has_the_current_version() {
    let version = concat!("## ", env!("CARGO_PKG_VERSION"));
    assert!(read("docs/CHANGELOG.md").contains(version), "docs/CHANGELOG.md has no heading `{version}`");
}

#[test]
fn top_level_contains_only_known_files() {
    for entry in fs::read_dir(".").expect("there is a root").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        // Builds and running nodes create these. They are not part of the repository.
        let is_expected = name.starts_with('.') || ["target", "playmark-data"].contains(&name.as_str());
        assert!(is_expected || TOP_LEVEL.contains(&name.as_str()), "{name} does not belong at the top level");
    }
}

/// Reads a file. Paths are relative, because one from compile time may belong to a clone with the same cache.
fn read(file: impl AsRef<Path>) -> String {
    fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", show(file.as_ref())))
}

fn show(file: &Path) -> String {
    file.display().to_string()
}

fn rust_files(folder: impl AsRef<Path>) -> Vec<PathBuf> {
    files_in(folder.as_ref(), "rs")
}

/// The READMEs, and the pages in `docs` and `src/clients`.
fn pages() -> Vec<PathBuf> {
    let mut pages = Vec::new();
    for folder in [".", "cluster", "simulations", "tests", "tests/bench"] {
        pages.push(Path::new(folder).join("README.md"));
    }
    for folder in ["docs", "src/clients"] {
        pages.extend(files_in(Path::new(folder), "md"));
    }
    pages
}

/// All files in a folder and its subfolders with this extension.
fn files_in(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = all_files_in(folder);
    files.retain(|file| file.extension().is_some_and(|found| found == extension));
    files
}

/// All files in a folder and its subfolders, except installed packages.
fn all_files_in(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Vec::new();
    };
    let mut files = Vec::new();
    for path in entries.flatten().map(|entry| entry.path()) {
        if !path.is_dir() {
            files.push(path);
        } else if !path.ends_with("node_modules") {
            files.extend(all_files_in(&path));
        }
    }
    files.sort();
    files
}

/// The numbered lines of a file, without comments and the tests at its end.
fn code_lines(file: &Path) -> Vec<(usize, String)> {
    let text = read(file);
    let before_tests = text.split("mod tests {").next().unwrap_or_default().lines();
    let code = before_tests.enumerate().filter(|(_, line)| !line.trim_start().starts_with("//"));
    code.map(|(index, line)| (index + 1, line.to_owned())).collect()
}

/// Whether a character cannot be part of an identifier.
fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}

fn crate_of(layer: &str) -> &str {
    layer.split_once('/').map_or(layer, |(name, _)| name)
}

/// The name of a layer's module in its crate. Empty if the layer is the whole crate.
fn module_of(layer: &str) -> &str {
    layer.split_once('/').map_or("", |(_, module)| module)
}

/// The module of a file in `src/http`, such as `api::sync`.
fn module_path(file: &Path) -> String {
    let joined = show(file).replace('/', "::");
    let path = joined.trim_start_matches("src::http::").trim_end_matches(".rs");
    path.trim_end_matches("::mod").to_owned()
}

fn is_in_module(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// The numbered paths that a file names as `crate::path`, or in a `use crate::{…}` tree.
fn crate_paths(file: &Path) -> Vec<(usize, String)> {
    let mut paths = Vec::new();
    // The text before each open brace of a tree.
    let mut open = Vec::<String>::new();
    for (number, line) in code_lines(file) {
        let outside_trees = usize::from(open.is_empty());
        for text in line.split("crate::").skip(outside_trees) {
            let mut path = String::new();
            for c in text.chars().chain(['\n']) {
                if c.is_alphanumeric() || c == '_' || c == ':' {
                    path.push(c);
                    continue;
                }
                let item = std::mem::take(&mut path);
                if c == '{' && (item.is_empty() || item.ends_with("::")) {
                    open.push(item);
                    continue;
                }
                if !item.is_empty() {
                    paths.push((number, open.concat() + &item));
                }
                if c == '}' {
                    open.pop();
                }
                if open.is_empty() {
                    break;
                }
            }
        }
    }
    paths
}
