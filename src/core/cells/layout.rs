//! The list of a service's cells.

use xxhash_rust::xxh3::Xxh3;

use super::ShardRange;
use crate::crdt::{Region, SHARDS};

/// Maximum number of cells that one cell replaces, or is replaced by. Their names must fit into its descriptor.
pub(super) const OVERLAPS_MAX: usize = 16;

/// An entry of a [`Layout`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cell {
    /// The name of its cluster.
    pub name: String,
    /// The shards whose profiles it stores.
    pub shards: ShardRange,
}

/// The cells of a service, in the operator's order.
///
/// Each shard has one cell, or two during a change. The first is then the *predecessor*, and the second its
/// *successor*. A cell is replaced as a whole, and a successor has only shards of predecessors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    cells: Vec<Cell>,
}

impl Layout {
    /// Validates a list of cells.
    ///
    /// # Errors
    /// See [`LayoutError`].
    pub fn new(cells: Vec<Cell>) -> Result<Self, LayoutError> {
        for (index, Cell { name, .. }) in cells.iter().enumerate() {
            // Cell names follow the rule for regions, because both become labels in a certificate's
            // name.
            if name.parse::<Region>().is_err() {
                return Err(LayoutError::InvalidName(name.clone()));
            }
            if cells[..index].iter().any(|earlier| earlier.name == *name) {
                return Err(LayoutError::RepeatedName(name.clone()));
            }
        }
        let layout = Self { cells };
        for shard in 0..SHARDS {
            let names: Vec<_> = layout.with_shard(shard).map(|cell| cell.name.clone()).collect();
            match names.len() {
                0 => return Err(LayoutError::NoCell(shard)),
                1 | 2 => {}
                _ => return Err(LayoutError::TooManyCells { shard, names }),
            }
        }
        for cell in &layout.cells {
            layout.check_overlaps(cell)?;
        }
        Ok(layout)
    }

    /// Checks that a cell has the same role for all of its shards.
    fn check_overlaps(&self, cell: &Cell) -> Result<(), LayoutError> {
        let predecessor = self.predecessors(cell).next();
        let successor = self.successors(cell).next();
        if let (Some(predecessor), Some(successor)) = (predecessor, successor) {
            return Err(LayoutError::BetweenCells {
                name: cell.name.clone(),
                predecessor: predecessor.name.clone(),
                successor: successor.name.clone(),
            });
        }
        let Some(other) = predecessor.or(successor) else { return Ok(()) };
        if self.predecessors(cell).chain(self.successors(cell)).count() > OVERLAPS_MAX {
            return Err(LayoutError::TooManyOverlaps(cell.name.clone()));
        }
        let mut shards = cell.shards.first()..=cell.shards.last();
        match shards.find(|&shard| self.with_shard(shard).count() == 1) {
            Some(shard) => {
                Err(LayoutError::PartialOverlap { name: cell.name.clone(), other: other.name.clone(), shard })
            }
            None => Ok(()),
        }
    }

    /// All cells, in their order.
    pub fn cells(&self) -> &[Cell] {
        &self.cells
    }

    /// The cell with this name.
    pub fn find(&self, name: &str) -> Option<&Cell> {
        self.cells.iter().find(|cell| cell.name == name)
    }

    /// The cell that gets the requests for a shard.
    ///
    /// # Panics
    /// Panics unless the shard is below [`SHARDS`].
    pub fn first_with_shard(&self, shard: u16) -> &Cell {
        self.with_shard(shard).next().expect("each shard has a cell")
    }

    /// The cells that get requests, because they have no predecessor. Each shard is in one of them.
    pub fn first_cells(&self) -> impl Iterator<Item = &Cell> {
        self.cells.iter().filter(|cell| self.predecessors(cell).next().is_none())
    }

    /// The cells that a cell of this layout replaces.
    pub fn predecessors<'a>(&'a self, cell: &'a Cell) -> impl Iterator<Item = &'a Cell> {
        let earlier = self.cells.iter().take_while(move |other| *other != cell);
        earlier.filter(|other| other.shards.overlaps(cell.shards))
    }

    /// The cells that replace a cell of this layout.
    pub fn successors<'a>(&'a self, cell: &'a Cell) -> impl Iterator<Item = &'a Cell> {
        let later = self.cells.iter().skip_while(move |other| *other != cell).skip(1);
        later.filter(|other| other.shards.overlaps(cell.shards))
    }

    /// Whether a cell of this layout replaces others, or is being replaced.
    pub fn is_changing(&self, cell: &Cell) -> bool {
        self.with_shard(cell.shards.first()).count() > 1
    }

    /// A hash of the names, the shards and their order. Nodes with the same one route in the same way.
    pub fn fingerprint(&self) -> u64 {
        let mut hash = Xxh3::new();
        for Cell { name, shards } in &self.cells {
            hash.update(format!("{name} {shards}\n").as_bytes());
        }
        hash.digest()
    }

    fn with_shard(&self, shard: u16) -> impl Iterator<Item = &Cell> {
        self.cells.iter().filter(move |cell| cell.shards.contains(shard))
    }
}

/// The names of some cells.
pub(super) fn names<'a>(cells: impl IntoIterator<Item = &'a Cell>) -> Vec<String> {
    cells.into_iter().map(|cell| cell.name.clone()).collect()
}

/// Why a list of cells is not a valid layout. An operator must correct it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum LayoutError {
    #[error("\"{0}\" is not a valid cluster name: use 1 to 32 lower-case letters, digits and inner hyphens")]
    InvalidName(String),
    #[error("two cells are named {0}: a new cell needs a new name")]
    RepeatedName(String),
    #[error("no cell owns shard {0}: the cells must cover all shards from 0 to 4095")]
    NoCell(u16),
    #[error(
        "shard {shard} is in more than two cells ({}): finish one change and remove its old cells before \
         starting the next",
        names.join(", ")
    )]
    TooManyCells { shard: u16, names: Vec<String> },
    #[error(
        "{name} is listed between {predecessor} and {successor} and overlaps both: list all old cells \
         first, then the new ones"
    )]
    BetweenCells { name: String, predecessor: String, successor: String },
    #[error("{0} overlaps more than {OVERLAPS_MAX} cells: make the change in several steps")]
    TooManyOverlaps(String),
    #[error(
        "{name} overlaps {other}, but no other cell covers shard {shard}: the new cells must cover exactly \
         the same shards as the cells they replace"
    )]
    PartialOverlap { name: String, other: String, shard: u16 },
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Parses `a=0-2047 b=2048-4095`.
    pub(in crate::cells) fn layout(text: &str) -> Result<Layout, LayoutError> {
        let mut cells = Vec::new();
        for entry in text.split_whitespace() {
            let (name, shards) = entry.split_once('=').unwrap();
            cells.push(Cell { name: name.to_owned(), shards: shards.parse().unwrap() });
        }
        Layout::new(cells)
    }

    #[test]
    fn accepts_splits_merges_and_new_boundaries() {
        for text in [
            "demo=0-4095",
            "b=2048-4095 a=0-2047",
            "demo=0-4095 a=0-2047 b=2048-4095",
            "a=0-2047 b=2048-4095 ab=0-4095",
            "a=0-2047 a1=0-1023 a2=1024-2047 b=2048-4095",
            "a=0-2047 b=2048-4095 x=0-1364 y=1365-2729 z=2730-4095",
        ] {
            assert!(layout(text).is_ok(), "{text}");
        }
    }

    #[test]
    fn rejects_each_mistake_with_its_reason() {
        for (text, reason) in [
            ("", "no cell owns shard 0"),
            ("a=0-2046 b=2048-4095", "no cell owns shard 2047"),
            ("a=0-2048 b=2048-4095", "a overlaps b, but no other cell covers shard 0"),
            ("demo=0-4095 a=0-2047", "demo overlaps a, but no other cell covers shard 2048"),
            ("a=0-2047 a=2048-4095", "two cells are named a"),
            ("A=0-4095", "\"A\" is not a valid cluster name"),
            ("x=0-4095 y=0-4095 z=0-4095", "shard 0 is in more than two cells (x, y, z)"),
            ("a=0-2047 demo=0-4095 b=2048-4095", "demo is listed between a and b"),
        ] {
            let error = layout(text).expect_err(text).to_string();
            assert!(error.starts_with(reason), "{text}: {error}");
        }
    }

    #[test]
    fn earlier_cells_are_replaced_by_later_ones() {
        let layout = layout("a=0-2047 b=2048-4095 a1=0-1023 a2=1024-2047").unwrap();
        let [a, b, a1, _] = layout.cells() else { panic!("there are four") };
        assert_eq!(names(layout.successors(a)), ["a1", "a2"]);
        assert_eq!(names(layout.predecessors(a1)), ["a"]);
        assert_eq!(names(layout.first_cells()), ["a", "b"]);
        assert_eq!([a, b, a1].map(|cell| layout.is_changing(cell)), [true, false, true]);
    }
}
