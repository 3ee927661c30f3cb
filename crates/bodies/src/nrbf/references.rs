//! Decides for each occurrence of an object whether it is written there, or as a `$ref`.
//!
//! Most bodies need only the direct pass, which writes an object where it first occurs (literal shape) or wherever it
//! occurs (stable shape). If that nests too deeply, or the stable shape meets a cycle, a breadth-first survey finds
//! each object's occurrence nearest to the root, and a last pass writes it there. Long chains remain deep even so; they
//! are cut into pieces, which follow the root.

use std::mem;

use crate::JsonShape;
use crate::decode_error::{BodyDecodeError, excessive};

/// The depth at which a chain is cut. It leaves room for an object's collections below [`crate::limits::DEPTH`], and
/// usually keeps the JSON within the 64 levels that .NET's parsers accept.
const CUT_DEPTH: usize = 60;

/// The owner of the root, and of the items of a root that is a collection.
const NO_OWNER: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An object with `$type` and members.
    Instance,
    /// An array or a plain collection. It is never moved, so that true nesting stays limited.
    Collection,
}

pub(super) enum Occurrence {
    /// Write the object, with this `$id` if something refers to it. Then call [`References::leave`].
    Write(Option<u32>),
    Refer(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Direct,
    Survey,
    Placed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Unseen,
    /// Being written.
    Open,
    Seen,
    /// Cut off, and written after the root.
    Moved,
}

#[derive(Clone, Copy, Default)]
struct State {
    /// The `$id`; zero until one is needed.
    id: u32,
    /// The instance in whose members the survey first met the object.
    owner: u32,
    progress: Progress,
    /// Whether the object occurs more than once.
    is_shared: bool,
    /// Whether the object is written only once, instead of being copied.
    is_unique: bool,
}

pub(super) struct References {
    shape: JsonShape,
    pass: Pass,
    states: Vec<State>,
    last_id: u32,
    /// The instance whose members are being written.
    owner: u32,
    /// The instances that this pass writes apart from the place where they occur, and how many it has written.
    queue: Vec<u32>,
    dequeued: usize,
    /// Each instance that the survey met in the stable shape, with the instance that holds it.
    links: Vec<(u32, u32)>,
    /// Whether the direct pass has met an object that it has written, or is writing, and cannot copy.
    has_repeat: bool,
}

impl References {
    pub(super) fn new(objects: usize, shape: JsonShape) -> Self {
        Self {
            shape,
            pass: Pass::Direct,
            states: vec![State { is_unique: shape == JsonShape::Literal, ..State::default() }; objects],
            last_id: 0,
            owner: NO_OWNER,
            queue: Vec::new(),
            dequeued: 0,
            links: Vec::new(),
            has_repeat: false,
        }
    }

    pub(super) fn has_repeat(&self) -> bool {
        self.has_repeat
    }

    /// Prepares to repeat the pass, with what is known about the objects.
    pub(super) fn restart(&mut self) {
        for state in &mut self.states {
            (state.id, state.progress) = (0, Progress::Unseen);
        }
        self.queue.clear();
        (self.last_id, self.owner, self.dequeued) = (0, NO_OWNER, 0);
    }

    pub(super) fn start_survey(&mut self) {
        *self = Self { pass: Pass::Survey, ..Self::new(mem::take(&mut self.states).len(), self.shape) };
    }

    pub(super) fn finish_survey(&mut self) {
        if self.shape == JsonShape::Stable {
            self.mark_uncopyable();
        }
        self.pass = Pass::Placed;
    }

    /// Records an occurrence of an object at this depth of the JSON.
    pub(super) fn enter(&mut self, object: usize, kind: Kind, depth: usize) -> Result<Occurrence, BodyDecodeError> {
        match self.pass {
            Pass::Direct => self.enter_directly(object),
            Pass::Survey => Ok(self.survey(object, kind)),
            Pass::Placed => Ok(self.place(object, kind, depth)),
        }
    }

    pub(super) fn leave(&mut self, object: usize) {
        let state = &mut self.states[object];
        if state.progress == Progress::Open {
            state.progress = Progress::Seen;
        }
    }

    /// Sets the instance whose members are being written, and returns the previous one.
    pub(super) fn replace_owner(&mut self, owner: u32) -> u32 {
        mem::replace(&mut self.owner, owner)
    }

    pub(super) fn has_queued(&self) -> bool {
        self.dequeued < self.queue.len()
    }

    /// Returns the next instance to write apart, and its `$id`.
    pub(super) fn dequeue(&mut self) -> Option<(usize, u32)> {
        let object = *self.queue.get(self.dequeued)? as usize;
        self.dequeued += 1;
        Some((object, self.states[object].id))
    }

    fn enter_directly(&mut self, object: usize) -> Result<Occurrence, BodyDecodeError> {
        let state = &mut self.states[object];
        match (state.progress, state.is_unique) {
            (Progress::Unseen, _) | (Progress::Seen, false) => {
                state.progress = Progress::Open;
                Ok(Occurrence::Write(state.is_shared.then(|| self.id(object))))
            }
            (_, true) => {
                (state.is_shared, self.has_repeat) = (true, true);
                Ok(Occurrence::Refer(state.id))
            }
            (_, false) => {
                self.has_repeat = true;
                excessive("an object in the .NET binary data contains itself")
            }
        }
    }

    /// Queues instances instead of entering them, so that they are visited breadth first.
    fn survey(&mut self, object: usize, kind: Kind) -> Occurrence {
        let state = &mut self.states[object];
        let is_first = state.progress == Progress::Unseen;
        if is_first {
            state.owner = self.owner;
        } else {
            state.is_shared = true;
        }
        if kind == Kind::Collection {
            // A cycle of nothing but collections can be cut only at one of them.
            state.is_unique |= state.progress == Progress::Open;
            if state.is_unique && !is_first {
                return Occurrence::Refer(0);
            }
            state.progress = Progress::Open;
            return Occurrence::Write(None);
        }
        state.progress = Progress::Seen;
        if is_first {
            self.queue.push(object as u32);
        }
        if self.shape == JsonShape::Stable && self.owner != NO_OWNER {
            self.links.push((object as u32, self.owner));
        }
        Occurrence::Refer(0)
    }

    /// Marks the instances that lead to a cycle or start a long chain. It removes the others, from the leaves upwards.
    fn mark_uncopyable(&mut self) {
        let mut links = mem::take(&mut self.links);
        links.sort_unstable();
        let mut children = vec![0_u32; self.states.len()];
        for (_, parent) in &links {
            children[*parent as usize] += 1;
        }
        for object in &self.queue {
            self.states[*object as usize].is_unique = true;
        }
        let mut leaves: Vec<_> = self.queue.iter().copied().filter(|object| children[*object as usize] == 0).collect();
        for _ in 0..CUT_DEPTH {
            for leaf in mem::take(&mut leaves) {
                self.states[leaf as usize].is_unique = false;
                let first = links.partition_point(|(child, _)| *child < leaf);
                for (_, parent) in links[first..].iter().take_while(|(child, _)| *child == leaf) {
                    children[*parent as usize] -= 1;
                    if children[*parent as usize] == 0 {
                        leaves.push(*parent);
                    }
                }
            }
        }
    }

    fn place(&mut self, object: usize, kind: Kind, depth: usize) -> Occurrence {
        let state = &mut self.states[object];
        if state.is_unique && (state.progress != Progress::Unseen || state.owner != self.owner) {
            return Occurrence::Refer(self.id(object));
        }
        if kind == Kind::Instance && depth >= CUT_DEPTH {
            if mem::replace(&mut state.progress, Progress::Moved) != Progress::Moved {
                self.queue.push(object as u32);
            }
            return Occurrence::Refer(self.id(object));
        }
        if !state.is_unique {
            return Occurrence::Write(None);
        }
        state.progress = Progress::Seen;
        Occurrence::Write(state.is_shared.then(|| self.id(object)))
    }

    fn id(&mut self, object: usize) -> u32 {
        let state = &mut self.states[object];
        if state.id == 0 {
            self.last_id += 1;
            state.id = self.last_id;
        }
        state.id
    }
}
