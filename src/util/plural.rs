//! Makes words agree with a count, so that no message says "1 titles".

use std::fmt::Display;

/// Formats a count followed by the words that agree with it, such as `1 row is` or `2 rows are`.
pub fn counted(count: impl Display, singular: &str, plural: &str) -> String {
    let count = count.to_string();
    let words = if count == "1" { singular } else { plural };
    format!("{count} {words}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_takes_the_singular() {
        let texts = [0, 1, 2, 11].map(|count| counted(count, "entry", "entries"));
        assert_eq!(texts, ["0 entries", "1 entry", "2 entries", "11 entries"]);
        let texts = [1.0, 1.5].map(|count| counted(count, "minute", "minutes"));
        assert_eq!(texts, ["1 minute", "1.5 minutes"]);
    }
}
