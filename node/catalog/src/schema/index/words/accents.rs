//! Stems a word so that it can be found without its accents: `informacao` finds `informação`, and the other way round.
//!
//! The stemmer gets the word as it is written, and the accents are removed from the stem. So words with the same Snowball stem always
//! match. A stemmer knows an ending only with its accents, so a word without any accent first gets back the accents of its ending.

use frostem::{Algorithm, Stemmer};

use crate::schema::index::analyzer::to_ascii;

/// The languages in which people leave out accents, each with its endings and its trims. In the other languages, a letter with an
/// accent is a letter of its own, or the stemmer removes the accent.
///
/// An ending belongs here only if correct words almost never have it without accents, because such words would lose their other
/// forms. The longest ending that fits is used, so an ending without accents is an exception from a shorter one.
///
/// A trim joins the stems that the stemmer gives to two spellings, or to a singular and its plural. `old>new` replaces the end of a
/// stem, and `old` removes it. The first trim that fits is used.
const LANGUAGES: [(Algorithm, &str, &str); 8] = [
    (
        Algorithm::Catalan,
        "ació cció ició nció oció pció rció ució nuncio inicio ficio gocio socio ància àncies ístic",
        "",
    ),
    (Algorithm::Dutch, "ciële ntiële triële café cafés comité", ""),
    (Algorithm::English, "", ""),
    (
        Algorithm::French,
        "ée ées ité ités ière ières ièrement èrent ccès xcès ogrès ngrès procès décès \
         duite duites faite faites terdite terdites posite plicite llicite",
        "bli>bl pli>pl ci>c di>d fi>f ay>ai oy>oi uy>ui",
    ),
    (Algorithm::German, "café cafés", ""),
    (Algorithm::Italian, "bilità icità ività novità sanità verità plicita", "it"),
    (
        Algorithm::Portuguese,
        "ão ãos ães ões ação ações ução uções ável áveis ível íveis ência ências ância âncias íamos aríamos eríamos iríamos \
         buído buída buídos buídas cluído cluída cluídos cluídas ruído ruída ruídos ruídas tuído tuída tuídos tuídas diferencia",
        "põ>põ õ>ã ável>áv ível>ív",
    ),
    (
        Algorithm::Spanish,
        "ería erías arían erían irían íamos aríamos eríamos iríamos ábamos éis \
         arteria arterias bacteria bacterias feria ferias materia materias miseria miserias seria serias",
        "i",
    ),
];

/// A trim removes an end only if this many letters remain. Shorter stems would join unrelated words, such as Spanish `serie` and `ser`.
const TRIMMED_LETTERS_MIN: usize = 4;
/// The same for a trim that replaces an end by a shorter one. French `CDI` must not become `CD`.
const SHORTENED_LETTERS_MIN: usize = 3;

/// A stemmer that ignores accents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PlainStemmer {
    pub algorithm: Algorithm,
    /// Each ending without and with its accents. The longest comes first.
    endings: Vec<(String, &'static str)>,
    /// Each end of a stem, and its replacement.
    trims: Vec<(&'static str, &'static str)>,
}

impl PlainStemmer {
    /// `None` if the language needs its accents.
    pub fn of(algorithm: Algorithm) -> Option<PlainStemmer> {
        let &(_, endings, trims) = LANGUAGES.iter().find(|(known, ..)| *known == algorithm)?;
        let mut endings = Vec::from_iter(endings.split_whitespace().map(|ending| (to_ascii(ending), ending)));
        endings.sort_by_key(|(plain, _)| std::cmp::Reverse(plain.len()));
        let trims = trims.split_whitespace().map(|trim| trim.split_once('>').unwrap_or((trim, ""))).collect();
        Some(PlainStemmer { algorithm, endings, trims })
    }

    /// Replaces a word by its stem, which has no accents.
    pub fn stem(&self, word: &mut String) {
        // The English stemmer knows no ending with accents.
        if self.algorithm == Algorithm::English && !word.is_ascii() {
            *word = to_ascii(word);
        }
        if let Some((plain, ending)) = self.endings.iter().find(|(plain, _)| word.ends_with(plain.as_str()))
            && (word.is_ascii() || self.without_accents(word) == *word)
        {
            word.replace_range(word.len() - plain.len().., ending);
        }
        stem(self.algorithm, word);
        if let Some(&(old, new)) = self.trims.iter().find(|(old, _)| word.ends_with(*old)) {
            let start = word.len() - old.len();
            let letters_min = if new.is_empty() { TRIMMED_LETTERS_MIN } else { SHORTENED_LETTERS_MIN };
            if new.len() >= old.len() || word[..start].chars().count() + new.chars().count() >= letters_min {
                word.replace_range(start.., new);
            }
        }
        if !word.is_ascii() {
            *word = self.without_accents(word);
        }
    }

    /// Spanish keeps its `ñ`, which tells `año` from `ano`.
    pub fn without_accents(&self, word: &str) -> String {
        match self.algorithm {
            Algorithm::Spanish => Vec::from_iter(word.split(['ñ', 'Ñ']).map(to_ascii)).join("ñ"),
            _ => to_ascii(word),
        }
    }
}

/// Replaces a word by its stem, unless that is empty.
pub(super) fn stem(algorithm: Algorithm, word: &mut String) {
    let stem = Stemmer::new(algorithm).stem(word);
    if !stem.is_empty() && *stem != **word {
        *word = stem.into_owned();
    }
}
