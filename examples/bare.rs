//! A bare actix-web handler: the unit in which `scripts/benchmark` states the CPU for a request.
//!
//! ```sh
//! cargo run --release --example bare -- --listen 127.0.0.1:8099
//! ```
//!
//! It reads the body of each request and responds with a fixed text, which is a replica's response
//! for a value of 100 bytes. It has a replica's allocator and number of workers, but it parses
//! and stores nothing.

use std::io;
use std::net::SocketAddr;

use actix::{Actor, Addr, Arbiter, Context, Handler, Message};
use actix_web::http::Method;
use actix_web::http::header::ContentType;
use actix_web::web::{self, Bytes};
use actix_web::{App, HttpResponse, HttpServer};
use clap::Parser;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

macro_rules! response {
    ($($fields:literal),+) => {
        concat!(
            "{", $($fields),+,
            r#","causal-metadata":{"stamp":1841457614227456,"read":415356566390312,"clocks":"#,
            r#"{"0/1":{"127.0.0.1:23410@1a2b2f0b1f58fc":1841457614227456}}}}"#,
        )
    };
}

const REPLACED: &str = response!(r#""result":"replaced""#);
const FOUND: &str = response!(
    r#""result":"found","value":""#,
    "v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0",
    "v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0v0",
    "\""
);

/// Responds to every request with a fixed body.
#[derive(Parser)]
struct Arguments {
    /// The address to listen on.
    #[arg(long, value_name = "IP:PORT")]
    listen: SocketAddr,
    /// Ask an actor on a thread of its own before each response.
    #[arg(long)]
    actor: bool,
}

struct Echo;

impl Actor for Echo {
    type Context = Context<Self>;
}

struct Ping;

impl Message for Ping {
    type Result = ();
}

impl Handler<Ping> for Echo {
    type Result = ();

    fn handle(&mut self, _: Ping, _: &mut Context<Self>) {}
}

async fn respond(method: Method, echo: Option<Addr<Echo>>) -> HttpResponse {
    if let Some(echo) = echo
        && echo.send(Ping).await.is_err()
    {
        return HttpResponse::ServiceUnavailable().finish();
    }
    let body = if method == Method::GET {
        FOUND
    } else {
        REPLACED
    };
    HttpResponse::Ok()
        .insert_header(ContentType::json())
        .body(body)
}

fn main() -> io::Result<()> {
    let arguments = Arguments::parse();
    actix_rt::System::new().block_on(async {
        let start = || Echo::start_in_arbiter(&Arbiter::new().handle(), |_| Echo);
        let echo = arguments.actor.then(start);
        let app = move || {
            let echo = echo.clone();
            let handler = move |method, _body: Bytes| respond(method, echo.clone());
            App::new().default_service(web::to(handler))
        };
        HttpServer::new(app).bind(arguments.listen)?.run().await
    })
}
