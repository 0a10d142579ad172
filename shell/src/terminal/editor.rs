//! Connects the line editor to completion, highlighting and the live schema.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::sync::Arc;

use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hint, Hinter};
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{Context, Helper};
use starling_driver::{DriverError, NodeSession, SessionBuilder, Uuid};
use tokio::runtime::Runtime;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::menu::Menu;
use crate::input::is_complete;
use crate::language::complete::{Completion, complete};
use crate::language::highlight::highlight;
use crate::language::schema::{self, Schema, all_rows};
use crate::render::Style;
use crate::run::Shell;

/// Longer input is not highlighted, because each key redraws all of it.
const HIGHLIGHTED_BYTES_MAX: usize = 16 << 10;

/// Stands on the new line after Enter inside a statement, until the user types.
const CONTINUATION: &str = "... end the statement with ; or press Ctrl-C";

pub(super) struct Assistant {
    has_colors: bool,
    keyspace: Option<String>,
    /// A background task keeps the schema current, so that completion never waits for the network.
    schema: watch::Sender<Schema>,
    refresh: Arc<Notify>,
    loader: JoinSet<()>,
    /// The shell's count of logins when that task was started.
    logins: Option<u64>,
    is_inside_statement: Cell<bool>,
    menu: RefCell<Option<Menu>>,
}

impl Assistant {
    pub fn new(has_colors: bool) -> Assistant {
        Assistant {
            has_colors,
            keyspace: None,
            schema: watch::Sender::default(),
            refresh: Arc::default(),
            loader: JoinSet::new(),
            logins: None,
            is_inside_statement: Cell::new(false),
            menu: RefCell::default(),
        }
    }

    /// Catches up with the shell before each prompt.
    pub fn follow(&mut self, runtime: &Runtime, shell: &Shell) {
        if self.logins.replace(shell.logins) != Some(shell.logins) {
            self.loader = JoinSet::new();
            let loading = keep_loading(shell.settings.builder.clone(), self.schema.clone(), self.refresh.clone());
            self.loader.spawn_on(loading, runtime.handle());
        }
        self.keyspace = shell.session.keyspace().map(str::to_owned);
        self.is_inside_statement.set(false);
        self.menu.take();
        self.refresh.notify_one();
    }

    /// Whether lines of an unfinished statement have been entered.
    pub fn is_inside_statement(&self) -> bool {
        self.is_inside_statement.get()
    }
}

/// Loads the schema whenever it is asked to and the schema has changed. After an error, completion goes on with the old names.
async fn keep_loading(builder: SessionBuilder, schema: watch::Sender<Schema>, refresh: Arc<Notify>) {
    let (mut session, mut loaded) = (None, Vec::new());
    loop {
        refresh.notified().await;
        if session.is_none() {
            session = builder.clone().connect_to_node().await.ok();
        }
        if let Some(session) = &mut session
            && let Ok(Some(current)) = load_if_changed(session, &mut loaded).await
        {
            schema.send_replace(current);
        }
    }
}

async fn load_if_changed(session: &mut NodeSession, loaded: &mut Vec<(Uuid,)>) -> Result<Option<Schema>, DriverError> {
    let version = all_rows(session, "SELECT schema_version FROM system.local").await?;
    if version == *loaded {
        return Ok(None);
    }
    let schema = schema::load(session).await?;
    *loaded = version;
    Ok(Some(schema))
}

impl Helper for Assistant {}

/// Text that is drawn after the input, and never becomes a part of it.
pub(super) struct Note(String);

impl Hint for Note {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for Assistant {
    type Hint = Note;

    fn hint(&self, text: &str, cursor: usize, _: &Context<'_>) -> Option<Note> {
        let mut menu = self.menu.borrow_mut();
        menu.take_if(|menu| !menu.is_open(text, cursor));
        match &*menu {
            Some(menu) => Some(Note(menu.draw(super::screen(false)?.width, self.has_colors))),
            None => (self.is_inside_statement() && text.ends_with('\n'))
                .then(|| Note(Style::Faint.paint_if(self.has_colors, CONTINUATION))),
        }
    }
}

impl Completer for Assistant {
    type Candidate = Pair;

    /// Gives the editor only the word to insert, because our menu shows the choices. The editor itself lists the paths of files.
    fn complete(&self, text: &str, cursor: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let only = |(start, word): (usize, String)| (start, vec![Pair { display: word.clone(), replacement: word }]);
        let mut menu = self.menu.borrow_mut();
        if let Some(menu) = menu.as_mut().filter(|menu| menu.is_open(text, cursor)) {
            menu.select_next();
            return Ok(only(menu.replacement()));
        }
        self.refresh.notify_one();
        match complete(text, cursor, &self.schema.borrow(), self.keyspace.as_deref()) {
            Completion::File => FilenameCompleter::new().complete_path(text, cursor),
            Completion::Words(start, words) if words.len() > 1 => {
                Ok(only(menu.insert(Menu::open(text, start, cursor, words)).replacement()))
            }
            Completion::Words(start, mut words) => {
                Ok(words.pop().map_or((start, Vec::new()), |word| only((start, word))))
            }
        }
    }
}

impl Highlighter for Assistant {
    fn highlight<'l>(&self, text: &'l str, _: usize) -> Cow<'l, str> {
        if self.has_colors && text.len() <= HIGHLIGHTED_BYTES_MAX { highlight(text).into() } else { text.into() }
    }

    fn highlight_char(&self, _: &str, _: usize, kind: CmdKind) -> bool {
        self.has_colors && kind != CmdKind::MoveCursor
    }
}

impl Validator for Assistant {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        self.is_inside_statement.set(!is_complete(context.input()));
        Ok(if self.is_inside_statement() { ValidationResult::Incomplete } else { ValidationResult::Valid(None) })
    }
}
