//! The menu of completions under the input. Each Tab inserts the next choice.

use unicode_width::UnicodeWidthStr;

use crate::render::{Style, printable};

/// The menu shows at most this many lines, and scrolls to the selected choice.
const LINES_MAX: usize = 6;

pub(super) struct Menu {
    /// The input before and after the word that is completed.
    before: String,
    after: String,
    /// The word as it stands in the input now.
    word: String,
    choices: Vec<String>,
    selected: Option<usize>,
}

impl Menu {
    /// Opens a menu for the word from `start` to `cursor`. The word grows by the letters that all choices share.
    pub fn open(text: &str, start: usize, cursor: usize, choices: Vec<String>) -> Menu {
        let typed = &text[start..cursor];
        let shared =
            choices.iter().map(String::as_str).reduce(shared_prefix).filter(|shared| shared.len() > typed.len());
        let word = shared.unwrap_or(typed).to_owned();
        Menu { before: text[..start].to_owned(), after: text[cursor..].to_owned(), word, choices, selected: None }
    }

    /// Whether the input is still as this menu has left it. Any edit closes the menu.
    pub fn is_open(&self, text: &str, cursor: usize) -> bool {
        cursor == self.before.len() + self.word.len() && text == [&*self.before, &self.word, &self.after].concat()
    }

    pub fn select_next(&mut self) {
        let next = self.selected.map_or(0, |index| (index + 1) % self.choices.len());
        (self.selected, self.word) = (Some(next), self.choices[next].clone());
    }

    /// The offset of the word, and the text that replaces it.
    pub fn replacement(&self) -> (usize, String) {
        (self.before.len(), self.word.clone())
    }

    /// The lines of the menu, each after a line break.
    pub fn draw(&self, screen_width: usize, has_colors: bool) -> String {
        let names: Vec<String> = self.choices.iter().map(|choice| printable(choice.trim_end())).collect();
        let width = names.iter().map(|name| name.width()).max().unwrap_or(0);
        let per_line = (screen_width.saturating_sub(1) / (width + 3)).max(1);
        let per_page = per_line * LINES_MAX;
        let first = self.selected.unwrap_or(0) / per_page * per_page;
        let mut text = String::new();
        for (index, name) in names.iter().enumerate().skip(first).take(per_page) {
            let (mark, style) = if self.selected == Some(index) { ('>', Style::Keyword) } else { (' ', Style::Faint) };
            text += if index % per_line == 0 { "\n" } else { " " };
            text += &style.paint_if(has_colors, &format!("{mark} {name}{}", " ".repeat(width - name.width())));
        }
        let more = names.len().saturating_sub(first + per_page);
        text.extend((more > 0).then(|| format!("\n  and {more} more")));
        text
    }
}

fn shared_prefix<'a>(one: &'a str, other: &'a str) -> &'a str {
    let shared = one.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    &one[..shared.map(|(letter, _)| letter.len_utf8()).sum()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tab_inserts_the_next_choice_and_an_edit_closes_the_menu() {
        let mut menu = Menu::open("use o;", 4, 5, vec!["orders ".to_owned(), "organs ".to_owned()]);
        assert_eq!(menu.replacement(), (4, "or".to_owned()));
        assert!(menu.is_open("use or;", 6) && !menu.is_open("use ord;", 7) && !menu.is_open("use or;", 5));
        for expected in ["orders ", "organs ", "orders "] {
            menu.select_next();
            assert_eq!(menu.replacement().1, expected);
        }
        assert_eq!(menu.draw(80, false), "\n> orders   organs");
    }

    #[test]
    fn a_long_menu_scrolls() {
        let mut menu = Menu::open("", 0, 0, (10..50).map(|number| number.to_string()).collect());
        assert!(menu.draw(11, false).ends_with("\n  20   21\n  and 28 more"));
        (0..13).for_each(|_| menu.select_next());
        assert!(menu.draw(11, false).starts_with("\n> 22   23\n"));
    }
}
