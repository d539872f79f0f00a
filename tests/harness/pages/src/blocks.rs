//! The fenced code blocks of a page in Markdown.

const FENCE: &str = "```";

/// A fenced code block.
#[derive(Debug, PartialEq, Eq)]
pub struct Block {
    /// The word after the opening fence, such as `sh`. It may be empty.
    pub language: String,
    /// Number of the first line of code on the page, from 1.
    pub line: usize,
    /// The code, with its last line break. A block in a list loses the indentation of its fence.
    pub code: String,
}

/// All blocks of a page, in their order.
///
/// # Panics
///
/// If a block does not end.
pub fn blocks(page: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut lines = page.lines().enumerate();
    while let Some((index, opening)) = lines.next() {
        if !is_fence(opening) {
            continue;
        }
        let (indentation, language) = opening.split_once(FENCE).expect("it is a fence");
        let mut code = String::new();
        loop {
            let (_, line) =
                lines.next().unwrap_or_else(|| panic!("line {}: the block never ends", index + 1));
            if is_fence(line) {
                break;
            }
            code += line.strip_prefix(indentation).unwrap_or(line);
            code += "\n";
        }
        blocks.push(Block { language: language.to_owned(), line: index + 2, code });
    }
    blocks
}

/// The code of the first block in a language.
///
/// # Panics
///
/// If the page has none.
pub fn first_block(page: &str, language: &str) -> String {
    let found = blocks(page).into_iter().find(|block| block.language == language);
    found.unwrap_or_else(|| panic!("the page has no block of {language}")).code
}

/// The page without its blocks, in which `#` starts no heading and brackets are no link.
pub fn without_blocks(page: &str) -> String {
    page.split(FENCE).step_by(2).collect()
}

fn is_fence(line: &str) -> bool {
    line.trim_start().starts_with(FENCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "# Title\n```sh\n# one\n```\n1. Step\n   ```yaml\n   a:\n\n     b: 1\n   ```\nEnd\n";

    #[test]
    fn blocks_have_their_language_line_and_code() {
        let first = Block { language: "sh".into(), line: 3, code: "# one\n".into() };
        let in_list = Block { language: "yaml".into(), line: 7, code: "a:\n\n  b: 1\n".into() };
        assert_eq!(blocks(PAGE), [first, in_list]);
    }

    #[test]
    #[should_panic(expected = "line 2: the block never ends")]
    fn open_block_is_reported() {
        blocks("Text\n```sh\nls\n");
    }
}
