//! The hash commands that need more than a single query or a single edit of their key.

use super::call::Call;
use super::context::Context;
use super::ops::parts::NamedPart;
use crate::core::request::RedisType;
use crate::redis::resp::error::CommandResult;

pub(crate) async fn hsetnx(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let field = NamedPart::new(call.key(), RedisType::Hash, call.argument(2));
    let is_new = field.read(context, false, |_| Ok(())).await?.is_none();
    if is_new {
        field.set_field(context, call.argument(3), false).await?;
    }
    context.out.flag(is_new);
    Ok(())
}
