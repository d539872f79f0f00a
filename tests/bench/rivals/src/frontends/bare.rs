//! The limit of the machine: one `recv` and one `send` for a request, without HTTP.
//!
//! It relies on the load generator, whose single heartbeats arrive in one piece.

use std::{net, num::NonZero, thread};

use anyhow::{Context, Result};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    runtime,
};

/// Serves with a thread for each core, as Playmark does. Returns only after an error.
pub(super) fn serve(listen: &str) -> Result<()> {
    let listener = net::TcpListener::bind(listen).context("the address is not free")?;
    let mut workers = Vec::new();
    for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
        let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
        workers.push(runtime.handle().clone());
        thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    }
    println!("http listens on {}", listener.local_addr()?);
    for (stream, worker) in listener.incoming().zip(workers.iter().cycle()) {
        worker.spawn(answer(stream?));
    }
    Ok(())
}

async fn answer(stream: net::TcpStream) -> Result<()> {
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    let mut stream = TcpStream::from_std(stream)?;
    let mut request = [0; 2_048];
    while stream.read(&mut request).await? > 0 {
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
    }
    Ok(())
}
