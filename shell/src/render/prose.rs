//! Wraps messages between their words.

use unicode_width::UnicodeWidthStr;

/// Replaces spaces by line ends, so that the lines fit the width. Indented lines stay whole, because they quote a statement or
/// point into it. A word that is too long also stays whole, so that it can be copied.
pub(crate) fn wrap(text: &str, width: Option<usize>) -> String {
    let wrap_line = |line: &str| {
        let Some(width) = width.filter(|_| !line.starts_with(' ')) else { return line.to_owned() };
        let mut lines: Vec<String> = Vec::new();
        for word in line.split(' ') {
            match lines.last_mut().filter(|last| last.width() + word.width() < width) {
                Some(last) => last.extend([" ", word]),
                None => lines.push(word.to_owned()),
            }
        }
        lines.join("\n")
    };
    text.split('\n').map(wrap_line).collect::<Vec<_>>().join("\n")
}

#[test]
fn words_and_quoted_statements_stay_whole() {
    let text = "\none two 漢字 four a_very_long_name\n  SELECT * FROM t";
    assert_eq!(wrap(text, Some(7)), "\none two\n漢字\nfour\na_very_long_name\n  SELECT * FROM t");
    assert_eq!(wrap(text, None), text);
}
