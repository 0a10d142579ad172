//! `ORDER BY body BM25 OF ...`: checks and binds the ranking by words.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::Index;
use starling_cql_lite::ast;
use starling_cql_lite::protocol::error::CqlError;
use starling_model::index::{Bm25, IndexLookup, Terms as IndexTerms, TextQuestion};
use starling_model::model::ReadResult;

use crate::plan::expressions::term::{Term, Terms};
use crate::plan::names::TableInfo;
use crate::plan::restrictions::indexes::text_index;
use crate::plan::restrictions::locate::{Use, required};
use crate::plan::restrictions::pattern::counted_words;
use crate::plan::values::Environment;
use crate::plan::variables::Receiver;

/// A prepared `ORDER BY ... BM25 OF`.
#[derive(Clone, Debug)]
pub(crate) struct WordOrder {
    /// Index of the text column in the table.
    pub column: usize,
    text: Term,
    index: Arc<Index>,
    terms: Arc<dyn IndexTerms>,
}

/// A ranking by words with its text bound.
#[derive(Clone, Debug)]
pub(crate) struct WordQuery {
    /// Index of the text column in the table.
    pub column: usize,
    pub index: Arc<Index>,
    terms: Arc<dyn IndexTerms>,
    /// The sorted words, each with the number of times that the text has it.
    pub words: Vec<(Bytes, u32)>,
    /// `None` until the replicas have sent their statistics.
    formula: Option<Bm25>,
}

// Released public types contain `WordOrder` and `WordQuery`, and have to stay unwind safe. Their `terms` never change,
// so a panic cannot leave them half written.
impl UnwindSafe for WordOrder {}
impl RefUnwindSafe for WordOrder {}
impl UnwindSafe for WordQuery {}
impl RefUnwindSafe for WordQuery {}

impl WordOrder {
    pub fn prepare(terms: &mut Terms<'_>, column: &ast::Identifier, text: &ast::Term) -> Result<WordOrder, CqlError> {
        let info = terms.info;
        let column = info.find(column)?;
        let index = text_index(info, column, "BM25 OF")?.clone();
        let text = terms.prepare(text, &Receiver::column(info, column))?;
        Ok(WordOrder { column, text, terms: index.definition(&info.table).terms, index })
    }

    /// `None` if the text has no words.
    pub fn bind(&self, info: &TableInfo, environment: &Environment<'_>) -> Result<Option<WordQuery>, CqlError> {
        let text = required(&self.text, environment, &info.column(self.column).name, Use::Filter)?;
        let words = self.index.word_analyzer().map(|analyzer| counted_words(analyzer, &text)).transpose()?;
        let words = Vec::from_iter(words.into_iter().flatten().map(|(word, count)| (Bytes::from(word), count)));
        let (index, terms) = (self.index.clone(), self.terms.clone());
        Ok((!words.is_empty()).then_some(WordQuery { column: self.column, index, terms, words, formula: None }))
    }
}

impl WordQuery {
    fn asking(&self, question: fn(Vec<Bytes>) -> TextQuestion) -> IndexLookup {
        let words = self.words.iter().map(|(word, _)| word.clone()).collect();
        IndexLookup { index: self.index.id, lookup: question(words).lookup() }
    }

    /// Asks for the statistics, and afterwards for the best rows.
    pub fn lookup(&self) -> IndexLookup {
        match &self.formula {
            None => self.asking(TextQuestion::Statistics),
            Some(formula) => {
                IndexLookup { index: self.index.id, lookup: TextQuestion::Ranking(formula.clone()).lookup() }
            }
        }
    }

    /// The predicate that selects all rows of the ranking.
    pub fn with_any_word(&self) -> IndexLookup {
        self.asking(TextQuestion::Any)
    }

    /// Takes the statistics of so many tokens. Returns about how many texts there are, and how many of them have a rank.
    pub fn weigh(&mut self, answers: &ReadResult, tokens: f64) -> Result<(f64, f64), CqlError> {
        let weighed = Bm25::new(&self.words, answers, tokens).and_then(|formula| {
            self.formula = Some(formula);
            Bm25::texts(self.words.len(), answers, tokens)
        });
        weighed.map_err(|error| CqlError::Server(error.to_string()))
    }

    /// The rank of a row's text; `None` if it has none of the words.
    pub fn rank_of(&self, text: &[u8]) -> Option<i64> {
        self.formula.as_ref()?.rank(&*self.terms, text)
    }
}
