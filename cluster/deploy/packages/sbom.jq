# Turns the output of `cargo metadata` into the node's SBOM (CycloneDX 1.5). cluster/scripts/release sets:
#
#   $version     the version of the node
#   $crates      a line `NAME VERSION` for each crate in the node that is from another project
#   $checksums   a line `NAME VERSION SHA256` for each crate of Cargo.lock

def purl($name; $version): "pkg:cargo/\($name)@\($version | @uri)";
def rows: split("\n")[] | select(. != "") | split(" ");

([$crates | rows | purl(.[0]; .[1])]) as $included
| ([$checksums | rows | {key: purl(.[0]; .[1]), value: .[2]}] | from_entries) as $hashes
# The crates of the workspace count as one component.
| ([.packages[] | select(.source == null and (.name | startswith("playmark"))) | {key: .id, value: "playmark"}]
    + [.packages[] | {key: .id, value: purl(.name; .version)} | select(.value | IN($included[]))]
    | from_entries) as $refs
| {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: {component: {type: "application", "bom-ref": "playmark", name: "playmark", $version}},
    components: [
      .packages[] | select(.source != null and $refs[.id] != null) | $refs[.id] as $purl
      | {
          type: "library",
          "bom-ref": $purl,
          name,
          version,
          $purl,
          # Old crates write `MIT/Apache-2.0`.
          licenses: [.license | values | {expression: gsub(" */ *"; " OR ")}],
          hashes: [$hashes[$purl] | values | {alg: "SHA-256", content: .}]
        }
    ],
    dependencies: [
      [.resolve.nodes[] | select($refs[.id] != null)] | group_by($refs[.id])[] | $refs[.[0].id] as $ref
      | {$ref, dependsOn: ([.[].deps[] | select(any(.dep_kinds[]; .kind != "dev")) | $refs[.pkg] | values] - [$ref] | unique)}
    ]
  }
| ($included - [.components[].purl]) as $missing
| if $missing != [] then error("the SBOM lacks \($missing)") else . end
