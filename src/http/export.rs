//! All keys of this replica at one moment, as lines of JSON: for `causet export`.

use std::convert::Infallible;

use actix_web::HttpResponse;
use bytes::Bytes;
use futures::stream;

use super::answer::Problem;
use super::gateway::Gateway;
use super::pieces::PIECE;

pub(super) async fn answer(gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let all = gateway.export().await?;
    // The last line says that nothing is missing.
    let end = format!("{{\"end\":{}}}\n", all.keys());
    let pieces = all.lines(PIECE).chain([end]).map(Bytes::from);
    let body = stream::iter(pieces.map(Ok::<_, Infallible>));
    Ok(HttpResponse::Ok()
        .content_type("application/jsonl")
        .streaming(body))
}
