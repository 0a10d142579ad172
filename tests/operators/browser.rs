//! Headless Chromium, controlled through ChromeDriver's WebDriver protocol.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;

use base64::Engine;
use serde_json::{Value, json};

use crate::harness::process::{self, Running};
use crate::harness::{HANG_GUARD, skip, wait_until};

/// These keep Chromium off the network. No host name can be resolved, so the page cannot load anything from elsewhere.
const FLAGS: [&str; 9] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*",
];

pub struct Browser {
    port: u16,
    /// The path of the WebDriver session.
    session: String,
    _driver: Running,
}

impl Browser {
    /// Skips the test `name` unless `TEST_CHROMEDRIVER` names ChromeDriver.
    pub fn start(name: &str, directory: &Path) -> Option<Browser> {
        let Some(chromedriver) = std::env::var_os("TEST_CHROMEDRIVER") else {
            skip(name, "TEST_CHROMEDRIVER is not set: only the stage `ecosystem` has a browser");
            return None;
        };
        let mut command = Command::new(chromedriver);
        command.arg("--port=0").env("HOME", directory);
        let (driver, mut port) = (process::start(command, directory, "chromedriver"), None);
        wait_until("ChromeDriver listens", || {
            let printed = std::fs::read_to_string(directory.join("chromedriver.out")).unwrap();
            port =
                printed.split_once("successfully on port ").and_then(|(_, rest)| rest.split_once('.')?.0.parse().ok());
            port.is_some()
        });
        let mut flags = FLAGS.map(String::from).to_vec();
        flags.push(format!("--user-data-dir={}", directory.join("chromium").display()));
        // Chromium refuses to run as root with its sandbox.
        flags.extend(rustix::process::geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let mut browser = Browser { port: port.unwrap(), session: "/session".to_owned(), _driver: driver };
        let wanted = json!({ "goog:chromeOptions": { "args": flags }, "goog:loggingPrefs": { "browser": "SEVERE" } });
        let session = browser.post("", &json!({ "capabilities": { "alwaysMatch": wanted } }));
        browser.session = format!("/session/{}", session["sessionId"].as_str().unwrap());
        Some(browser)
    }

    fn request(&self, method: &str, path: &str, body: &str) -> std::io::Result<Value> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port))?;
        stream.set_read_timeout(Some(HANG_GUARD))?;
        let headers = format!("Host: 127.0.0.1\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{method} {}{path} HTTP/1.1\r\n{headers}\r\n\r\n{body}", self.session).as_bytes())?;
        let (mut reader, mut length) = (BufReader::new(stream), 0);
        for line in reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
            length = line
                .to_lowercase()
                .strip_prefix("content-length:")
                .map_or(length, |value| value.trim().parse().unwrap());
        }
        Ok(serde_json::from_reader::<_, Value>(reader.take(length))?["value"].take())
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        let answer = self.request("POST", path, &body.to_string()).unwrap();
        assert!(answer.get("stacktrace").is_none(), "{path} {body}: {}", answer["message"]);
        answer
    }

    pub fn open(&self, url: &str) {
        self.post("/url", &json!({ "url": url }));
    }

    /// Runs the body of a JavaScript function, which finds the value in `arguments[0]`.
    pub fn evaluate(&self, script: &str, argument: &str) -> Value {
        self.post("/execute/sync", &json!({ "script": script, "args": [argument] }))
    }

    /// Types into the element that has the focus. WebDriver writes the tab key as U+E004.
    pub fn type_keys(&self, text: &str) {
        let actions =
            text.chars().flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key })));
        let actions: Value = actions.collect();
        self.post("/actions", &json!({ "actions": [{ "type": "key", "id": "keyboard", "actions": actions }] }));
    }

    /// Waits until the page's text contains this.
    pub fn wait_for_text(&self, wanted: &str) {
        wait_until(&format!("the page shows {wanted}"), || {
            self.evaluate("return document.body.innerText.includes(arguments[0])", wanted) == true
        });
    }

    /// Sets the width in pixels, and whether the user prefers a dark theme.
    pub fn emulate(&self, width: u32, is_dark: bool) {
        let size = json!({ "width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false });
        let theme = json!({ "features": [{ "name": "prefers-color-scheme", "value": if is_dark { "dark" } else { "light" } }] });
        self.post("/goog/cdp/execute", &json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": size }));
        self.post("/goog/cdp/execute", &json!({ "cmd": "Emulation.setEmulatedMedia", "params": theme }));
    }

    /// Saves a picture of the whole page.
    pub fn save_picture(&self, path: &Path) {
        let command = json!({ "cmd": "Page.captureScreenshot", "params": { "captureBeyondViewport": true } });
        let picture = self.post("/goog/cdp/execute", &command);
        std::fs::write(path, base64::prelude::BASE64_STANDARD.decode(picture["data"].as_str().unwrap()).unwrap())
            .unwrap();
    }

    /// The errors in the browser's console since the last call.
    pub fn errors(&self) -> Value {
        self.post("/se/log", &json!({ "type": "browser" }))
    }
}

impl Drop for Browser {
    /// Ends Chromium. ChromeDriver is killed afterwards.
    fn drop(&mut self) {
        let _ = self.request("DELETE", "", "");
    }
}
