//! Responses that are not a node's complete answer.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use crate::harness::{Cluster, admin_refused};

#[test]
fn a_cut_or_foreign_response_is_not_a_success() {
    let cluster = Cluster::new("wrong-server");
    let address = cluster.address(0);
    let listener = TcpListener::bind((address, 9180)).unwrap();
    let responses = [
        ("HTTP/1.0 200 OK\r\ncontent-length: 40\r\n\r\n{\"name\":", "cut short"),
        ("HTTP/1.0 200 OK\r\n\r\n<html>It works!</html>", "not a Starling node"),
        ("HTTP/1.0 404 Not Found\r\ncontent-length: 0\r\n\r\n", "older release"),
        ("", "not known"),
    ];
    for (response, complaint) in responses {
        for command in [&["drop-cidr-group", "office"][..], &["ready"], &["drain"], &["hints"]] {
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    let (mut stream, _) = listener.accept().unwrap();
                    BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
                    stream.write_all(response.as_bytes()).unwrap();
                });
                let said = admin_refused(address, command);
                assert!(said.contains(complaint), "{command:?}: {said}");
            });
        }
    }
}
