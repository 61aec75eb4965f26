//! A source whose responses are changed on their way.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};

use super::Site;

/// `change` gets each request and its response, without their lengths. The site's own connection bypasses it.
pub(super) fn relayed_site(
    settings: &[&str],
    change: impl Fn(&[u8], &mut Vec<u8>) + Send + Sync + 'static,
) -> (Site, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let advertised = format!("advertised.listeners=PLAINTEXT://{address}");
    let site = Site::start(&[settings, &[&advertised]].concat());
    let (real, change) = (site.node.address(), Arc::new(change));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let change = change.clone();
            std::thread::spawn(move || relay(client, real, &*change));
        }
    });
    (site, address)
}

fn relay(
    mut client: TcpStream,
    real: SocketAddr,
    change: &dyn Fn(&[u8], &mut Vec<u8>),
) -> io::Result<()> {
    fn read(from: &mut TcpStream) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        from.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        from.read_exact(&mut frame).map(|()| frame)
    }

    let framed = |frame: &[u8]| [&(frame.len() as u32).to_be_bytes(), frame].concat();
    let mut broker = TcpStream::connect(real)?;
    loop {
        let request = read(&mut client)?;
        broker.write_all(&framed(&request))?;
        let mut response = read(&mut broker)?;
        change(&request, &mut response);
        client.write_all(&framed(&response))?;
    }
}

/// Changes the response if the request is an `R`.
pub(super) fn edit<R: Request>(
    request: &[u8],
    response: &mut Vec<u8>,
    change: impl FnOnce(R, &mut R::Response),
) {
    let [key, version] = [0, 2].map(|at| i16::from_be_bytes([request[at], request[at + 1]]));
    if key != R::KEY {
        return;
    }
    let mut request = Bytes::copy_from_slice(request);
    RequestHeader::decode(&mut request, R::header_version(version)).unwrap();
    let mut bytes = Bytes::from(std::mem::take(response));
    let header_version = R::Response::header_version(version);
    let header = ResponseHeader::decode(&mut bytes, header_version).unwrap();
    let mut body = R::Response::decode(&mut bytes, version).unwrap();
    change(R::decode(&mut request, version).unwrap(), &mut body);
    header.encode(response, header_version).unwrap();
    body.encode(response, version).unwrap();
}
