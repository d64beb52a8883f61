//! A proxy before an object store, which is slow, cuts requests and answers 503.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// The treatment of one request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Fault {
    None,
    Delay,
    Unavailable,
    CutRequest,
    /// The store gets the request, and the client no reply.
    CutReply,
}

/// Its threads run until the process of the test ends.
pub(super) struct BadProxy {
    pub(super) port: u16,
    faults: Arc<Mutex<Vec<Fault>>>,
}

impl BadProxy {
    pub(super) fn start(store_port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let faults = Arc::new(Mutex::new(vec![Fault::None]));
        let proxy = Self { port: listener.local_addr().unwrap().port(), faults: faults.clone() };
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let faults = Arc::clone(&faults);
                std::thread::spawn(move || forward(client, store_port, &faults));
            }
        });
        proxy
    }

    /// Lets the next requests have these faults in turn.
    pub(super) fn set_faults(&self, faults: &[Fault]) {
        *self.faults.lock().unwrap() = faults.to_vec();
    }
}

fn forward(mut client: TcpStream, port: u16, faults: &Mutex<Vec<Fault>>) -> std::io::Result<()> {
    let mut store = TcpStream::connect(("127.0.0.1", port))?;
    let (mut replies, mut to_client) = (store.try_clone()?, client.try_clone()?);
    std::thread::spawn(move || std::io::copy(&mut replies, &mut to_client));
    let mut buffer = vec![0; 1 << 16];
    while let len @ 1.. = client.read(&mut buffer)? {
        let (bytes, mut fault) = (&buffer[..len], Fault::None);
        if bytes.starts_with(b"PUT /") || bytes.starts_with(b"GET /") {
            let mut faults = faults.lock().unwrap();
            faults.rotate_left(1);
            fault = faults[0];
        }
        match fault {
            Fault::None => {}
            Fault::Delay => pintle_e2e::sleep(Duration::from_millis(100)),
            Fault::Unavailable => client.write_all(UNAVAILABLE)?,
            Fault::CutRequest => store.write_all(&bytes[..len - 1])?,
            Fault::CutReply => client.shutdown(Shutdown::Write)?,
        }
        if matches!(fault, Fault::Unavailable | Fault::CutRequest) {
            break;
        }
        store.write_all(bytes)?;
    }
    client.shutdown(Shutdown::Both).and(store.shutdown(Shutdown::Both))
}
