//! The files of cells at the nodes: right, stale, wrong or missing.

use std::{rc::Rc, time::Duration};

use playmark_core::{
    cells::{Cell, CellMark, CellRouter, Layout, ShardRange},
    crdt::SHARDS,
    replica::CellNote,
};
use rand::Rng;

use super::{Event, Place, Process, Service};
use crate::{Violation, network::chance, profile::pick};

/// Interval at which a node reloads its file, and tells the members of its cell.
const TICK_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum time until the operator corrects a wrong file.
const WRONG_FILE_MS_MAX: u64 = 8_000;

/// The `cells_file` of a node. `None` is a configuration without that setting.
#[derive(Clone, Debug)]
pub(super) struct NodeFile {
    /// What its next process starts with.
    on_disk: Option<Rc<Layout>>,
    /// What a process has read. Only a process that has started since the last tick is missing here.
    loaded: Option<(Process, Option<Rc<Layout>>)>,
}

impl NodeFile {
    pub(super) fn new(on_disk: Option<Rc<Layout>>) -> Self {
        Self { on_disk, loaded: None }
    }
}

impl Service {
    /// The layout with which a process serves.
    pub(super) fn layout_of(&self, process: Process) -> Option<Rc<Layout>> {
        let file = &self.cells[process.place.cell].files[process.place.node];
        match &file.loaded {
            Some((reader, layout)) if *reader == process => layout.clone(),
            Some(_) | None => file.on_disk.clone(),
        }
    }

    /// Whether a node passes `/readyz`.
    pub(super) fn is_ready(&self, place: Place) -> bool {
        let Some(process) = self.process_at(place) else { return false };
        let incarnation = self.incarnation(process).expect("it runs");
        let name = &self.cells[place.cell].entry.name;
        let is_fitting = match self.layout_of(process) {
            Some(layout) => CellRouter::new(&layout, name, &incarnation.mark).is_ok(),
            None => incarnation.mark.is_whole_service(),
        };
        is_fitting && incarnation.replica().readiness().is_caught_up()
    }

    pub(super) fn has_right_file(&self, place: Place) -> bool {
        let layout = self.process_at(place).and_then(|process| self.layout_of(process));
        layout.is_some_and(|layout| layout == self.cells[place.cell].layout)
    }

    /// Lets each node reload its file, write the first mark of its cell, and set its note.
    pub(super) fn tick(&mut self) {
        self.schedule(TICK_INTERVAL, Event::Tick);
        self.take_backups();
        for cell in self.running_cells().collect::<Vec<_>>() {
            self.exchange_members(cell);
        }
        for place in self.places() {
            let Some(process) = self.process_at(place) else { continue };
            let Some(layout) = self.reload(process) else { continue };
            let cell = &mut self.cells[place.cell];
            let incarnation = cell.world.node_mut(place.node).incarnation.as_mut().expect("it runs");
            let may_defer = incarnation.may_defer();
            let replica = incarnation.driver.replica_mut();
            replica.set_note(CellNote { layout: layout.fingerprint(), may_defer, ..CellNote::default() });
            if replica.readiness().is_caught_up()
                && replica.vector().is_empty()
                && let Some(own) = layout.find(&cell.entry.name)
                && let Some(mark) = CellMark::for_new_cell(&layout, own)
            {
                self.submit_synced(place, vec![mark.to_write()]);
            }
        }
    }

    /// Reads the file of a process again. Returns the layout that it then has.
    fn reload(&mut self, process: Process) -> Option<Rc<Layout>> {
        let mut layout = self.layout_of(process);
        let incarnation = self.incarnation(process).expect("it runs");
        let replica = incarnation.replica();
        let knows_mark = replica.readiness().is_caught_up() && !replica.vector().is_empty();
        let cell = &self.cells[process.place.cell];
        let name = &cell.entry.name;
        if let Some(new) = &cell.files[process.place.node].on_disk
            && new.find(name).is_some()
            && (!knows_mark || CellRouter::new(new, name, &incarnation.mark).is_ok())
        {
            layout = Some(Rc::clone(new));
        }
        self.cells[process.place.cell].files[process.place.node].loaded = Some((process, layout.clone()));
        layout
    }

    pub(super) fn give_right_file(&mut self, place: Place) -> Result<(), Violation> {
        let layout = Rc::clone(&self.cells[place.cell].layout);
        self.give_file(place, Some(layout))
    }

    /// Gives a wrong file to a random node, and plans the next one.
    pub(super) fn give_wrong_file(&mut self) -> Result<(), Violation> {
        if self.now >= self.random_faults_until {
            return Ok(());
        }
        self.schedule_up_to(self.plan.wrong_file_interval_ms, Event::WrongFile);
        let places = self.places();
        let place = pick(&mut self.rng, &places);
        self.give_wrong_file_to(place)
    }

    pub(super) fn give_wrong_file_to(&mut self, place: Place) -> Result<(), Violation> {
        if !self.knows_its_cell(place) {
            return Ok(());
        }
        let layout = self.draw_wrong_layout();
        let duration = self.draw_duration(WRONG_FILE_MS_MAX);
        self.give_file_for(place, layout, duration)?;
        if chance(&mut self.rng, 30) {
            // A node that starts cannot keep an earlier file.
            self.cells[place.cell].world.crash(place.node)?;
        }
        Ok(())
    }

    /// Gives a file to a node, and the right one after some time.
    pub(super) fn give_file_for(
        &mut self,
        place: Place,
        layout: Option<Rc<Layout>>,
        duration: Duration,
    ) -> Result<(), Violation> {
        self.extend_faults(duration);
        self.schedule(duration, Event::RightFile(place));
        self.give_file(place, layout)
    }

    /// Whether a node has synced its mark, or the data of a cluster without one.
    ///
    /// An empty node takes the mark of its cell from its file. So it cannot know that this is wrong.
    fn knows_its_cell(&self, place: Place) -> bool {
        let cell = &self.cells[place.cell];
        let image = self.node(place).disk.image();
        if let Some(mark) = image.register(&CellMark::key()) {
            return image.synced().covers(mark.dot);
        }
        cell.predecessors.is_empty() && cell.entry.shards == ShardRange::ALL && !image.synced().is_empty()
    }

    fn draw_wrong_layout(&mut self) -> Option<Rc<Layout>> {
        let current = Rc::clone(self.layouts.last().expect("the service has started"));
        let mut cells = current.cells().to_vec();
        match self.rng.random_range(0..5) {
            0 => return None,
            1 => return Some(Rc::clone(&self.layouts[self.rng.random_range(0..self.layouts.len())])),
            // The old cells are removed too early.
            2 => cells.retain(|cell| current.successors(cell).next().is_none()),
            // The new cells come first.
            3 => cells.reverse(),
            _ => cells.iter_mut().for_each(shift_boundaries),
        }
        Some(Rc::new(Layout::new(cells).expect("these mistakes leave it valid")))
    }

    fn give_file(&mut self, place: Place, layout: Option<Rc<Layout>>) -> Result<(), Violation> {
        if self.cells[place.cell].is_deleted {
            return Ok(());
        }
        self.record(|service| format!("{} gets {}", service.name_of(place), describe(layout.as_deref())));
        if let Some(process) = self.process_at(place) {
            // It has read the previous file when it started.
            self.reload(process);
        }
        let cell = &mut self.cells[place.cell];
        let file = &mut cell.files[place.node];
        let needs_restart = file.on_disk.is_some() != layout.is_some();
        file.on_disk = layout;
        if needs_restart { cell.world.crash(place.node) } else { Ok(()) }
    }
}

/// Moves the boundaries of a cell up, except for the two ends of all shards.
fn shift_boundaries(cell: &mut Cell) {
    let shift = |shard: u16| if shard == 0 || shard == SHARDS - 1 { shard } else { shard + 700 };
    let shards = ShardRange::new(shift(cell.shards.first()), shift(cell.shards.last()));
    cell.shards = shards.expect("no boundary is that high");
}

/// A file in readable form.
pub(super) fn describe(layout: Option<&Layout>) -> String {
    let Some(layout) = layout else { return "no file".into() };
    let cells: Vec<_> = layout.cells().iter().map(|cell| format!("{}={}", cell.name, cell.shards)).collect();
    format!("the file `{}`", cells.join(" "))
}
