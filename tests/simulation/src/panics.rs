//! Catches a panic in a simulated run, such as a failed assertion or an overflow, so that the seed can report it as a
//! violation.

use std::cell::{Cell, RefCell};
use std::hint::black_box;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::Once;

thread_local! {
    /// Whether this thread is inside [`catch`].
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
    /// The place and the message of the first panic inside [`catch`].
    static CAUGHT: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs `work`. If it panics, returns the place and the message of the panic on one line.
pub(crate) fn catch(work: impl FnOnce()) -> Option<String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);
    IS_CATCHING.set(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CATCHING.set(false);
    CAUGHT.take().or_else(|| outcome.is_err().then(|| "panic at an unknown place".to_owned()))
}

/// Only a panic hook is told the place of a panic. The previous hook still prints panics outside [`catch`], a second
/// panic during unwinding, and backtraces that `RUST_BACKTRACE` asks for.
fn install_hook() {
    let previous = panic::take_hook();
    let wants_backtrace = std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
    panic::set_hook(Box::new(move |info| {
        let is_recorded = IS_CATCHING.get() && CAUGHT.with_borrow(Option::is_none);
        if is_recorded {
            CAUGHT.set(Some(describe(info)));
        }
        if !is_recorded || wants_backtrace {
            previous(info);
        }
    }));
}

fn describe(info: &PanicHookInfo<'_>) -> String {
    let payload = info.payload();
    let message = payload.downcast_ref::<&str>().copied().or(payload.downcast_ref::<String>().map(String::as_str));
    let lines: Vec<&str> = message.unwrap_or("no message").lines().map(str::trim).collect();
    let place = info.location().map_or_else(|| "an unknown place".to_owned(), ToString::to_string);
    format!("panic at {place}: {}", lines.join(", "))
}

/// Whether integer overflow panics in this build. Stable Rust has no `cfg` for that, so this function tries it.
pub fn has_overflow_checks() -> bool {
    catch(|| _ = black_box(black_box(u8::MAX) + 1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_reported_on_one_line_with_its_place_and_message() {
        let caught = catch(|| assert_eq!(black_box(1), 2, "the counts differ")).unwrap();
        assert!(caught.starts_with(&format!("panic at {}:", file!())), "{caught}");
        assert!(caught.ends_with("the counts differ, left: 1, right: 2"), "{caught}");
        assert_eq!(catch(|| ()), None, "the next run does not report the panic again");
    }
}
