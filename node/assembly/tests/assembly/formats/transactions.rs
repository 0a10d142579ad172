//! Samples of the messages and records of Paxos, counters and the batch log.

use bytes::Bytes;
use starling_message::attempt::{Commit, Decider, LaterLock, LaterNote, Lock, Note, Part, StoredResult};
use starling_message::{
    Accepted, BatchLogRequest, LoggedBatch, PartitionAnswer, PartitionRequest, PartitionStep, PaxosState, Payload,
    Prepare, Promise, Proposal, ReplicaAnswer, ReplicaRequest,
};
use starling_ring::Token;

const BALLOT: u64 = 1_800_000_000_000_007;

fn payload(text: &'static str) -> Payload {
    Payload(Bytes::from_static(text.as_bytes()))
}

fn proposal() -> Proposal {
    let (datacenter, mutations) = (Some("dc1".into()), vec![payload("a mutation")]);
    Proposal { origin: BALLOT, datacenter, mutations, history: vec![BALLOT - 5, BALLOT], forgotten: 9 }
}

pub fn requests() -> Vec<ReplicaRequest> {
    let prepare = Prepare {
        ballot: BALLOT,
        promises: true,
        command: Some(payload("a command")),
        request_ids: vec![u128::MAX / 3],
    };
    let steps = [
        PartitionStep::Prepare(prepare),
        PartitionStep::Accept { ballot: BALLOT, proposal: proposal(), decides: true },
        PartitionStep::Commit { ballot: BALLOT, proposal: proposal() },
        PartitionStep::Release { ballot: BALLOT, is_clean: true },
        PartitionStep::Count { increments: payload("increments") },
    ];
    let request = |step| PartitionRequest { table: (1_024, 2), token: Token(-5), key: payload("key"), step };
    let batch = LoggedBatch { id: 77, stamp: BALLOT, tables: vec![1_024], mutations: vec![payload("a mutation")] };
    let logged = [
        BatchLogRequest::Copy(batch.clone()),
        BatchLogRequest::Store(batch),
        BatchLogRequest::Remove(77),
        BatchLogRequest::Abandon(77),
    ]
    .map(|one| ReplicaRequest::BatchLog(Box::new(one)));
    steps.map(|step| ReplicaRequest::Partition(Box::new(request(step)))).into_iter().chain(logged).collect()
}

pub fn answers() -> Vec<ReplicaAnswer> {
    let accepted = Some(Accepted { ballot: BALLOT, is_decided: true, proposal: Some(proposal()) });
    let state = PaxosState { promised: BALLOT, released: 3, accepted };
    let promise = Promise { state, data: Some(payload("a result")), outcomes: vec![(5, payload("an outcome"))] };
    let answers = [
        PartitionAnswer::Promise(promise),
        PartitionAnswer::Rejected(BALLOT),
        PartitionAnswer::Counted(payload("totals")),
    ];
    answers.map(|answer| ReplicaAnswer::Partition(Box::new(answer))).into()
}

const LOCK: Lock = Lock { attempt: u128::MAX / 3, token: Token(-5), began: BALLOT, deadline: BALLOT + 2_000_000 };

pub fn later_notes() -> [LaterNote; 2] {
    let decider = Some(Decider { token: Token(9), key: payload("key"), ballot_max: BALLOT + 50_000 });
    let lock = LaterLock { is_read_lock: true, decision_key: 77, decider, ..LOCK.into() };
    let commit = Some(Commit { stamp: BALLOT, parts: Vec::new() });
    [LaterNote::Locked(lock), LaterNote::Decided { attempt: Some(78), commit }]
}

pub fn notes() -> [Note; 3] {
    let part = Part { table: (1_024, 2), key: payload("key"), mutations: vec![payload("a mutation")] };
    [Note::Locked(LOCK), Note::Committed(Commit { stamp: BALLOT, parts: vec![part] }), Note::Aborted]
}

pub fn stored_result() -> StoredResult {
    let (cells, mutations) = (vec![Some(payload("a cell")), None], vec![payload("a mutation")]);
    StoredResult { shape: 77, is_applied: true, cells, mutations }
}
