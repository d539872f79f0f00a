//! Prints `sh` blocks of a page, for scripts that run them. A zero byte separates two blocks.
//!
//! ```text
//! page-blocks PAGE [--from HEADING] [--until HEADING] [--with TEXT]
//! ```
//!
//! A HEADING is a part of a heading of the second level. `--with` selects the blocks that contain a text.
//! It fails if no block is left, so that a changed page cannot make a test pass by running nothing.

use std::{env, error::Error, fs, process::ExitCode};

const USAGE: &str = "usage: page-blocks PAGE [--from HEADING] [--until HEADING] [--with TEXT]";

fn main() -> ExitCode {
    let args: Vec<_> = env::args().skip(1).collect();
    match select(&args) {
        Ok(blocks) => {
            print!("{}", blocks.join("\0"));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("page-blocks {}: {error}", args.join(" "));
            ExitCode::FAILURE
        }
    }
}

fn select(args: &[String]) -> Result<Vec<String>, Box<dyn Error>> {
    let (path, options) = args.split_first().ok_or(USAGE)?;
    let page = fs::read_to_string(path)?;
    let mut blocks = pages::blocks(&page);
    blocks.retain(|block| block.language == "sh");
    for option in options.chunks(2) {
        let [name, value] = option else { return Err(USAGE.into()) };
        match name.as_str() {
            "--from" => {
                let first = heading_line(&page, value)?;
                blocks.retain(|block| block.line > first);
            }
            "--until" => {
                let end = heading_line(&page, value)?;
                blocks.retain(|block| block.line < end);
            }
            "--with" => blocks.retain(|block| block.code.contains(value)),
            _ => return Err(USAGE.into()),
        }
    }
    if blocks.is_empty() {
        return Err("the page has no such block".into());
    }
    Ok(blocks.into_iter().map(|block| block.code).collect())
}

/// Number of the line with this heading, from 1.
fn heading_line(page: &str, heading: &str) -> Result<usize, String> {
    let index = page.lines().position(|line| line.starts_with("## ") && line.contains(heading));
    index.map(|index| index + 1).ok_or_else(|| format!("no heading has \"{heading}\""))
}
