//! The parts of a page that a command writes.

use std::{fs, io, path::Path};

/// Replaces the lines of a page between `<!-- COMMAND begins -->` and `<!-- COMMAND ends -->`.
///
/// # Errors
///
/// If the page lacks a marker, or cannot be read or written. The error names the page.
pub fn replace_marked(page: impl AsRef<Path>, command: &str, lines: &str) -> io::Result<()> {
    let page = page.as_ref();
    let replace = || fs::write(page, replaced(&fs::read_to_string(page)?, command, lines)?);
    replace().map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", page.display())))
}

fn replaced(text: &str, command: &str, lines: &str) -> io::Result<String> {
    let begin = format!("<!-- {command} begins -->\n");
    let end = format!("<!-- {command} ends -->\n");
    let lacks = |marker: &str| io::Error::other(format!("no line {}", marker.trim_end()));
    let (before, rest) = text.split_once(&begin).ok_or_else(|| lacks(&begin))?;
    let (_, after) = rest.split_once(&end).ok_or_else(|| lacks(&end))?;
    Ok(format!("{before}{begin}{lines}{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "before\n<!-- count begins -->\nold\n<!-- count ends -->\nafter\n";

    #[test]
    fn only_the_marked_lines_change() {
        assert_eq!(replaced(PAGE, "count", "new\n").unwrap(), PAGE.replace("old", "new"));
    }

    #[test]
    fn missing_marker_is_named() {
        let error = replaced(PAGE, "measure", "new\n").expect_err("it is not marked");
        assert_eq!(error.to_string(), "no line <!-- measure begins -->");
    }
}
