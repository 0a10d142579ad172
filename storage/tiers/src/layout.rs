//! Divides the files below level 0 into slices. The slices follow from the files alone, so nothing about them is stored.

use crate::{BASE, LEVELS, SortedFile};

/// A group is cut if it has this many times the size of a slice.
const FORCED_CUT_SLICES: u64 = 4;
/// A group that has outgrown its slice by half is cut as soon as its base is this many times as large as its tiers. Few bytes are rewritten then.
const CHEAP_CUT_RATIO: u64 = 6;

/// Files whose key ranges overlap, directly or through each other. A compaction of a group needs no other file.
#[derive(Default)]
pub(crate) struct Group<'a> {
    /// In the order of their first keys.
    pub files: Vec<&'a SortedFile>,
    pub level_bytes: [u64; LEVELS],
}

impl<'a> Group<'a> {
    pub fn first_key(&self) -> &'a [u8] {
        self.files.first().map_or(&[], |file| &file.first)
    }

    pub fn tier_bytes(&self) -> u64 {
        self.level_bytes[..BASE].iter().sum()
    }

    pub fn base_bytes(&self) -> u64 {
        self.level_bytes[BASE]
    }

    pub fn is_busy(&self) -> bool {
        self.files.iter().any(|file| file.is_busy)
    }

    /// The keys at which this group should be cut: first keys of the files in its largest level.
    fn cuts(&self, slice_bytes: u64) -> Vec<&'a [u8]> {
        let (tier_bytes, base_bytes) = (self.tier_bytes(), self.base_bytes());
        let is_cheap = base_bytes > slice_bytes * 3 / 2 && base_bytes >= CHEAP_CUT_RATIO * tier_bytes;
        if !is_cheap && tier_bytes + base_bytes <= FORCED_CUT_SLICES * slice_bytes {
            return Vec::new();
        }
        let level = (1..LEVELS).max_by_key(|level| self.level_bytes[*level]).unwrap_or(BASE);
        let files = Vec::from_iter(self.files.iter().copied().filter(|file| file.level == level));
        let (mut cuts, mut taken_bytes) = (Vec::new(), 0);
        for (before, file) in files.iter().zip(&files[1..]) {
            taken_bytes += before.size_bytes;
            if taken_bytes + file.size_bytes > slice_bytes && before.last < file.first {
                cuts.push(&file.first[..]);
                taken_bytes = 0;
            }
        }
        cuts
    }
}

/// Neighbouring groups whose tiers are moved and merged together.
#[derive(Default)]
pub(crate) struct Slice<'a> {
    pub groups: Vec<Group<'a>>,
    /// The keys at which it has to be cut, if it is one group that is too large.
    pub cuts: Vec<&'a [u8]>,
}

impl<'a> Slice<'a> {
    pub fn files(&self) -> impl Iterator<Item = &'a SortedFile> {
        self.groups.iter().flat_map(|group| group.files.iter().copied())
    }

    pub fn level_bytes(&self) -> [u64; LEVELS] {
        std::array::from_fn(|level| self.groups.iter().map(|group| group.level_bytes[level]).sum())
    }
}

fn groups_of(files: &[SortedFile]) -> Vec<Group<'_>> {
    let mut sorted = Vec::from_iter(files.iter().filter(|file| file.level > 0));
    sorted.sort_by(|a, b| a.first.cmp(&b.first));
    let (mut groups, mut last_key): (Vec<Group<'_>>, Option<&[u8]>) = (Vec::new(), None);
    for file in sorted {
        if last_key < Some(&file.first) {
            groups.push(Group::default());
        }
        last_key = last_key.max(Some(&file.last));
        if let Some(group) = groups.last_mut() {
            group.files.push(file);
            group.level_bytes[file.level] += file.size_bytes;
        }
    }
    groups
}

/// Packs the groups into slices whose bases have up to `slice_bytes`.
pub(crate) fn slices_of(files: &[SortedFile], slice_bytes: u64) -> Vec<Slice<'_>> {
    let (mut slices, mut room_bytes) = (Vec::<Slice<'_>>::new(), 0);
    for group in groups_of(files) {
        let (size_bytes, cuts) = (group.base_bytes().max(group.tier_bytes()), group.cuts(slice_bytes));
        match slices.last_mut() {
            Some(slice) if size_bytes <= room_bytes => slice.groups.push(group),
            _ => {
                room_bytes = slice_bytes;
                slices.push(Slice { groups: vec![group], cuts });
            }
        }
        room_bytes = room_bytes.saturating_sub(size_bytes);
    }
    slices
}
