//! Finds the place of a syntax error.

/// The offset in bytes that an error message names, if it begins with `line L:C`. Lines count from 1, and columns from 0.
pub fn offset(statement: &str, message: &str) -> Option<usize> {
    let (place, _) = message.strip_prefix("line ")?.split_once(' ')?;
    let (line, column) = place.split_once(':')?;
    let lines_before = line.parse::<usize>().ok()?.checked_sub(1)?;
    let start: usize = statement.split_inclusive('\n').take(lines_before).map(str::len).sum();
    let rest = &statement[start..];
    rest.char_indices().map(|(at, _)| at).chain([rest.len()]).nth(column.parse().ok()?).map(|at| start + at)
}

/// Names a character at the beginning of `rest` that web pages and word processors put in the place of a plain one.
pub fn pasted_character(rest: &str) -> Option<String> {
    let character = rest.chars().next()?;
    let (name, cure) = match character {
        '\u{a0}' | '\u{202f}' => ("a no-break space", "replace it by a plain space"),
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => ("an invisible character", "delete it"),
        '\u{2018}' | '\u{2019}' | '\u{201c}' | '\u{201d}' => ("a typographic quote", "replace it by ' or \""),
        '\u{2013}' | '\u{2212}' => ("a dash", "replace it by -"),
        _ => return None,
    };
    Some(format!("This is {name} (U+{:04X}); {cure}.", u32::from(character)))
}
