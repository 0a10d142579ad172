//! Runs a CQL statement, and shows its result.

use std::io::Write;
use std::time::{Duration, Instant};

use starling_driver::{DriverError, QueryOptions, QueryResult};

use super::outcome::outcome;
use super::{FETCH_ROWS, Shell};
use crate::error_text::Failure;
use crate::language::schema;
use crate::language::suggest::{Missing, for_unknown_name};
use crate::output;
use crate::render::{self, Format, Renderer, Screen, Style};
use crate::terminal::{self, Viewer};

/// The most rows that `\chart` draws.
const CHART_ROWS_MAX: usize = 100_000;

fn elapsed_text(elapsed: Duration) -> String {
    match elapsed.as_secs_f64() {
        seconds if seconds < 1.0 => format!("{:.1} ms", seconds * 1e3),
        seconds => format!("{seconds:.2} s"),
    }
}

impl Shell {
    /// The terminal that results are fitted to. There is none in scripts, so that their output is the same everywhere.
    pub fn screen(&self) -> Option<Screen> {
        terminal::screen(self.settings.has_colors).filter(|_| self.settings.is_interactive && self.capture.is_none())
    }

    /// A message that is wrapped to the terminal's width, if there is a terminal.
    pub fn wrapped(&self, message: &str) -> String {
        render::prose::wrap(message, self.screen().map(|screen| screen.width))
    }

    pub(super) fn viewer(&self) -> Viewer {
        Viewer::new(self.screen().filter(|_| self.page_rows.is_some() && !terminal::has_waiting_input()))
    }

    /// Shows a part of a result, or appends it to the captured file. Returns whether the reader wants more.
    fn show(&mut self, viewer: &mut Viewer, text: &str) -> Result<bool, Failure> {
        let Some((name, file)) = &mut self.capture else { return Ok(viewer.show(text) && !output::has_failed()) };
        file.write_all(text.as_bytes()).map_err(|error| format!("{name}: {error}"))?;
        Ok(true)
    }

    pub fn show_text(&mut self, text: &str) -> Result<(), Failure> {
        self.show(&mut self.viewer(), text).map(drop)
    }

    /// Fetches one page, and prints the server's warnings.
    pub(super) async fn fetch(&mut self, statement: &str, options: &QueryOptions) -> Result<QueryResult, Failure> {
        let mut options = options.clone();
        let page = loop {
            options.page_size = options.page_size.map(|rows| rows.min(self.page_rows_max));
            match (self.session.query(statement, &options).await, options.page_size) {
                (Ok(page), _) => break page,
                (Err(error), Some(rows @ 2..)) if error.refuses_page_size() => self.page_rows_max = rows / 2,
                (Err(error), _) => return Err(self.explain(error, statement).await),
            }
        };
        for warning in page.warnings() {
            eprintln!("{}", self.wrapped(&format!("Warning: {warning}")));
        }
        Ok(page)
    }

    /// Finds the wrong place in a statement that has failed.
    async fn explain(&mut self, error: DriverError, statement: &str) -> Failure {
        self.session.set_tracing(false);
        let message = error.server().map(ToString::to_string).unwrap_or_default();
        let mut failure = Failure::of_statement(error, statement);
        failure.advice = self.advice(statement, &message, failure.mistake.as_ref()).await;
        if failure.mistake.is_none()
            && Missing::in_message(&message).is_some()
            && let Ok(schema) = schema::load(&mut self.session).await
        {
            failure.mistake = for_unknown_name(statement, &message, &schema.names, self.session.keyspace());
        }
        failure
    }

    pub(super) async fn statement(&mut self, statement: &str) -> Result<(), Failure> {
        if statement.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("select")) {
            self.last_select = Some(statement.to_owned());
        }
        self.run_query(statement, self.viewer()).await
    }

    /// Shows the rows page by page, as they arrive.
    pub(super) async fn run_query(&mut self, statement: &str, mut viewer: Viewer) -> Result<(), Failure> {
        let (format, screen) = (self.settings.format, self.screen());
        let mut renderer = Renderer::new(format, self.expand, screen);
        renderer.is_tree = statement.get(..7).is_some_and(|word| word.eq_ignore_ascii_case("explain"));
        let (mut options, mut elapsed, mut traces) = (self.options(), Duration::ZERO, Vec::new());
        let mut said = None;
        let has_rows = loop {
            let began = Instant::now();
            self.session.set_tracing(self.is_tracing);
            let page = self.fetch(statement, &options).await?;
            self.session.set_tracing(false);
            elapsed += began.elapsed();
            traces.extend(page.trace_id());
            if page.columns().is_empty() {
                said = screen.map(|_| outcome(statement, self.session.keyspace(), page.has_changed_schema()));
                break false;
            }
            check_cells(&page, format)?;
            if !self.show(&mut viewer, &renderer.page(&page))? {
                return Ok(());
            }
            match page.paging_state() {
                Some(state) => options = options.paging_state(state.clone()),
                None => break true,
            }
        };
        let elapsed = self.shows_elapsed.then(|| elapsed_text(elapsed));
        if has_rows {
            self.show(&mut viewer, &renderer.end(elapsed.as_deref()))?;
        }
        drop(viewer);
        let elapsed = elapsed.filter(|_| !(has_rows && screen.is_some() && format == Format::Table));
        let has_colors = self.settings.has_colors && format == Format::Table;
        let elapsed = elapsed.map(|elapsed| Style::Faint.paint_if(has_colors, &format!("({elapsed})")));
        let parts: Vec<String> = said.into_iter().chain(elapsed).collect();
        if !parts.is_empty() {
            self.tell(&parts.join(" "));
        }
        for id in traces {
            self.show_trace(id).await?;
        }
        Ok(())
    }

    fn last_select(&self) -> Result<String, Failure> {
        self.last_select.clone().ok_or_else(|| "run a SELECT first: this command repeats it".into())
    }

    pub(super) async fn watch(&mut self, pause: Duration, times: Option<u64>) -> Result<(), Failure> {
        let statement = self.last_select()?;
        for run in 1..=times.unwrap_or(u64::MAX) {
            if run > 1 {
                tokio::time::sleep(pause).await;
            }
            if self.screen().is_some() {
                say!("\x1b[2J\x1b[HEvery {} s, run {run}. Ctrl-C ends it.", pause.as_secs_f64());
            }
            self.run_query(&statement, Viewer::new(None)).await?;
            if output::has_failed() || output::is_closed() {
                break;
            }
        }
        Ok(())
    }

    pub(super) async fn chart(&mut self) -> Result<(), Failure> {
        let (statement, mut options, mut rows) =
            (self.last_select()?, self.options().page_size(FETCH_ROWS), Vec::new());
        let columns = loop {
            let page = self.fetch(&statement, &options).await?;
            rows.extend_from_slice(page.rows());
            match page.paging_state() {
                _ if rows.len() > CHART_ROWS_MAX => {
                    return Err(format!("a chart has at most {CHART_ROWS_MAX} rows; add a LIMIT").into());
                }
                Some(state) => options = options.paging_state(state.clone()),
                None => break page.columns().to_vec(),
            }
        };
        let screen = self.screen().unwrap_or(Screen { width: 80, height: 24, has_colors: false });
        self.show_text(&render::chart::chart(&columns, &rows, screen)?)
    }
}

/// A table shows the bytes of a cell that cannot be decoded. A program would take them for a value.
fn check_cells(page: &QueryResult, format: Format) -> Result<(), Failure> {
    for (index, column) in page.columns().iter().enumerate() {
        let Some(error) = page.rows().iter().find_map(|row| row.error(index)) else { continue };
        let problem = format!("a value of {} cannot be decoded: {error}", column.name);
        if format != Format::Table {
            return Err(problem.into());
        }
        eprintln!("Warning: {problem}; its bytes are shown");
    }
    Ok(())
}
