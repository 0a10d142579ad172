#!/usr/bin/env python3
"""Runs .ci/semver on a small workspace: compatible edits must pass, and each break must be named."""

import os
import subprocess
import tempfile
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[2] / ".ci/semver"
PACKAGE = '[package]\nname = "{}"\nversion = "0.1.0"\nedition = "2024"\n'
RELEASED = {
    "Cargo.toml": '[workspace]\nresolver = "3"\nmembers = ["inner", "outer"]\n',
    "inner/Cargo.toml": PACKAGE.format("inner"),
    "outer/Cargo.toml": PACKAGE.format("outer") + '[dependencies]\ninner = { path = "../inner" }\n',
    "inner/src/lib.rs": """
        pub trait Snapshot {}
        pub trait Engine { type Cursor; }
        pub struct View { pub epoch: u32 }
        impl View { pub fn new() -> Self { todo!() } }
        pub struct Options { pub size: u8 }
        pub enum Event { Moved(i8), Ended }
        pub fn show(_old: &View) {}
        pub fn send<T>(_: T) {}
        #[doc(hidden)] pub fn former() {}
        mod private { pub mod time { pub fn now() -> u16 { 0 } } }
        pub use private::time;
    """,
    "outer/src/lib.rs": "pub use inner as whole; pub use inner::View; pub mod clock { pub use inner::time::*; }",
}
COMPATIBLE = [
    (
        "pub struct View { pub epoch: u32 }",
        "pub mod state { pub struct State { pub epoch: u32 } } #[doc(hidden)] pub use state::State as View;",
    ),
    ("_old: &View", "_new: &state::State"),
    ("-> Self", "-> state::State"),
    ("pub fn send", "pub fn added() {} #[doc(hidden)] #[deprecated] pub fn send"),
]
# The released text, its replacement, and what the output must contain.
BREAKS = [
    ("trait Snapshot", "trait Snapshot: Send + Sync", "trait_added_supertrait"),
    ("pub size: u8", "pub size: u8, pub more: u8", "constructible_struct_adds_field"),
    ("#[doc(hidden)] pub fn former() {}", "", "function_missing"),
    ("type Cursor", "type Cursor: Send", "inner::Engine::Cursor has other"),
    ("send<T>", "send<T: Send>", "inner::send has other"),
    ("epoch: u32", "epoch: u64", "inner::View::epoch has other"),
    ("Moved(i8)", "Moved(i64)", "inner::Event::Moved::0 has other"),
    ("-> u16", "-> u64", "inner::time::now has other"),
    ("pub use inner as whole;", "", "outer::whole (module) is gone"),
    ("pub use inner::View;", "", "outer::View (struct) is gone"),
    ("pub use inner::time::*;", "", "outer::clock::now (function) is gone"),
]


def write(workspace: Path, edits: list[tuple[str, str]]) -> None:
    for name, text in RELEASED.items():
        for old, new in edits:
            text = text.replace(old, new)
        (workspace / name).parent.mkdir(parents=True, exist_ok=True)
        (workspace / name).write_text(text)


def check(workspace: Path, edits: list[tuple[str, str]], status: int) -> str:
    write(workspace, edits)
    environment = os.environ | {"CARGO_TARGET_DIR": str(workspace / "target")}
    run = subprocess.run([SCRIPT, "HEAD"], cwd=workspace, env=environment, capture_output=True, text=True)
    assert run.returncode == status, run.stdout + run.stderr
    return run.stdout + run.stderr


def main(workspace: Path) -> None:
    write(workspace, [])
    commit = "git -c user.name=test -c user.email=test@example.org commit -qm Release"
    for command in ["cargo generate-lockfile -q", "git init -q", "git add .", commit]:
        subprocess.run(command.split(), cwd=workspace, check=True)
    check(workspace, COMPATIBLE, status=0)
    output = check(workspace, [(old, new) for old, new, _ in BREAKS], status=1)
    missed = [expected for _, _, expected in BREAKS if expected not in output]
    assert not missed, f"{missed} are not in:\n{output}"
    assert "documenting HEAD" not in output, "the release's JSON was not cached"
    print(f"{len(COMPATIBLE)} compatible edits pass, and {len(BREAKS)} breaks are found")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        main(Path(directory))
