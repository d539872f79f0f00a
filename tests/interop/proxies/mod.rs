//! Nodes and cells behind HAProxy and nginx.

mod generated_cells;
mod load_balancer;
mod routing_hint;
mod troubles;
