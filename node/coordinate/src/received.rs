//! The responses of replicas to a read, and whether they agree.

use starling_model::packed::PackedRead;
use starling_model::stub::HashForm;

/// The response of a replica.
#[derive(Debug)]
pub(super) enum Received {
    Data(PackedRead),
    /// Data without the dead rows. It can be merged only with responses that have the same dead rows.
    LiveData(PackedRead),
    Digest(u128),
}

impl Received {
    pub fn data(&self) -> Option<&PackedRead> {
        match self {
            Received::Data(read) | Received::LiveData(read) => Some(read),
            Received::Digest(_) => None,
        }
    }

    fn digest(&self, form: HashForm) -> u128 {
        match self {
            Received::Data(read) | Received::LiveData(read) => read.digest(form),
            Received::Digest(digest) => *digest,
        }
    }
}

/// Whether all responses have the same digest.
pub(super) fn all_agree<'a>(responses: impl Iterator<Item = &'a Received> + Clone) -> bool {
    let agree_in = |form: HashForm| {
        let mut digests = responses.clone().map(|response| response.digest(form));
        let first = digests.next();
        digests.all(|other| Some(other) == first)
    };
    // Replicas use the second form until the cluster is upgraded to format version 6.
    responses.clone().count() <= 1 || agree_in(HashForm::Stubs) || agree_in(HashForm::Values)
}
