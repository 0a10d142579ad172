//! What the tour says and runs. In all texts, `{last}` is the number of the last node, `{others}` are the numbers of the other
//! nodes, `{count}` is the number of nodes, and `{quorum}` is a majority of them.

/// A part of the tour, after which it waits for Enter.
pub(super) struct Step {
    pub title: &'static str,
    pub parts: &'static [Part],
}

pub(super) enum Part {
    /// Prints a paragraph.
    Say(&'static str),
    /// Shows one statement or command, and runs it.
    Run(&'static str),
    /// Waits until the other nodes know that the last node is down, and have stored so many hints for it.
    AwaitHints(u64),
    /// Waits until no hint for the last node is left, and that node has so many rows in `tour.sightings`.
    AwaitDelivery(usize),
    /// Waits until a query has so many rows. Then shows it, and runs it.
    RunWithRows(usize, &'static str),
}

use Part::{AwaitDelivery, AwaitHints, Run, RunWithRows, Say};

pub(super) const INTRODUCTION: &str = "This tour kills a node, and shows that the data stays available and heals by itself. \
    Then it runs a transaction, a text search and a change stream. It works in the keyspace tour.";

pub(super) const FAREWELL: &str = "That was the tour. Its tables are still in the keyspace tour. Try ADD NODE, LOGINS ON or \
    SAMPLE next. HELP lists all commands.";

pub(super) const SIGHTINGS: &str = "SELECT * FROM tour.sightings WHERE park = 'Hyde'";

const READ_SIGHTINGS: Part = Run("SELECT bird, seen FROM tour.sightings WHERE park = 'Hyde';");

pub(super) const STEPS: &[Step] = &[
    Step {
        title: "Write some rows",
        parts: &[
            Say(
                "This keyspace keeps a copy of each row on all {count} nodes. At the consistency level QUORUM, a read or a \
                 write needs {quorum} of the copies.",
            ),
            Run("CREATE KEYSPACE tour WITH replication =
  {'class': 'NetworkTopologyStrategy', 'replication_factor': {count}};"),
            Run("CREATE TABLE tour.sightings (
  park text, bird text, seen int, PRIMARY KEY (park, bird));"),
            Run("CONSISTENCY QUORUM"),
            Run("INSERT INTO tour.sightings (park, bird, seen) VALUES ('Hyde', 'heron', 2);"),
            Run("INSERT INTO tour.sightings (park, bird, seen) VALUES ('Hyde', 'robin', 5);"),
        ],
    },
    Step {
        title: "Kill a node, and keep working",
        parts: &[
            Say(
                "Node {last} gets no chance to save anything, or to tell the others. There is no leader to elect, so the next \
                 statements do not wait.",
            ),
            Run("KILL NODE {last}"),
            Run("INSERT INTO tour.sightings (park, bird, seen) VALUES ('Hyde', 'swift', 40);"),
            Run("INSERT INTO tour.sightings (park, bird, seen) VALUES ('Hyde', 'wren', 1);"),
            READ_SIGHTINGS,
        ],
    },
    Step {
        title: "The missed writes wait",
        parts: &[
            Say(
                "Node {last} has missed the swift and the wren. The node that took these writes keeps them on its disk, as \
                 hints.",
            ),
            AwaitHints(2),
            Run("NODES"),
        ],
    },
    Step {
        title: "The node heals",
        parts: &[
            Say("As soon as node {last} is back, it gets its hints. Nobody has to run a repair."),
            Run("START NODE {last}"),
            AwaitDelivery(4),
            Run("NODES"),
        ],
    },
    Step {
        title: "Read the node's own copy",
        parts: &[
            Say(
                "With all other nodes stopped, only node {last} can answer. That is no quorum, so this read asks for ONE copy. \
                 The swift and the wren are there.",
            ),
            Run("STOP NODE {others}"),
            Run("CONSISTENCY ONE"),
            READ_SIGHTINGS,
            Run("START NODE {others}"),
            Run("CONSISTENCY QUORUM"),
        ],
    },
    Step {
        title: "Prepare a transaction",
        parts: &[
            Say("This table allows transactions. The option cdc also records its changes, for the last step."),
            Run("CREATE TABLE tour.accounts (name text PRIMARY KEY, balance int)
  WITH transactional_mode = 'full' AND cdc = {'enabled': true, 'shards': 1};"),
            Run("INSERT INTO tour.accounts (name, balance) VALUES ('ada', 100);"),
            Run("INSERT INTO tour.accounts (name, balance) VALUES ('bob', 20);"),
        ],
    },
    Step {
        title: "Run a transaction",
        parts: &[
            Say("Ada pays 30 to Bob if she has enough. Both balances change, or neither does."),
            Run("BEGIN TRANSACTION
  LET payer = (SELECT balance FROM tour.accounts WHERE name = 'ada');
  SELECT payer.balance;
  IF payer.balance >= 30 THEN
    UPDATE tour.accounts SET balance -= 30 WHERE name = 'ada';
    UPDATE tour.accounts SET balance += 30 WHERE name = 'bob';
  END IF
COMMIT TRANSACTION;"),
            Say("The transaction returned the balance that it tested. These are the balances now:"),
            Run("SELECT * FROM tour.accounts WHERE name IN ('ada', 'bob');"),
        ],
    },
    Step {
        title: "Search by words",
        parts: &[
            Say("A text index knows the forms of a word, so 'singing flock' finds 'Flocks sing'."),
            Run("CREATE TABLE tour.birds (name text PRIMARY KEY, habits text);"),
            Run("CREATE INDEX ON tour.birds (habits) USING 'sai' WITH OPTIONS =
  {'index_analyzer': 'english', 'equals_behaviour_when_analyzed': 'match'};"),
            Run("INSERT INTO tour.birds (name, habits) VALUES ('robin', 'Sings alone');"),
            Run("INSERT INTO tour.birds (name, habits) VALUES ('starling', 'Flocks sing');"),
            RunWithRows(1, "SELECT * FROM tour.birds WHERE habits : 'singing flock';"),
        ],
    },
    Step {
        title: "Read a change stream",
        parts: &[
            Say(
                "The stream of tour.accounts has the two inserts, and then both halves of the payment. The command starling \
                 stream sends such changes to Kafka or to a file.",
            ),
            RunWithRows(
                4,
                "SELECT sequence, operation, name, balance FROM tour.accounts_changes
  WHERE shard = 0 AND operation IN ('insert', 'update') ALLOW FILTERING;",
            ),
        ],
    },
];
