//! Sends a SET as the Redis port does: as a save at level 4, and otherwise as a read that is
//! followed by a PUT, a touch or a patch of the string's box. The texts need no escapes in JSON.

use causet::core::id::Key;
use causet::core::metadata::waiver::Waiver;
use causet::core::request::{Change, ClientWrite, Expire};
use causet::core::wire::Level;
use causet::core::wire::forward::{KvsOperation, KvsRequest, KvsResponse};
use causet::core::write::Value;
use causet::core::write::patch::Patch;
use causet::service::availability::{self, Served};
use causet::service::{Router, ServiceError};

/// One command at one node.
pub(crate) struct PortCall<'a> {
    pub(crate) router: &'a Router,
    pub(crate) waiver: Waiver,
    pub(crate) is_evictable: bool,
    /// Names the field of a new box. No two calls may have the same.
    pub(crate) number: usize,
}

impl PortCall<'_> {
    /// Executes a request. Calls `on_write` just before it sends a write.
    pub(crate) async fn execute(
        self,
        mut request: KvsRequest,
        on_write: impl FnOnce(&ClientWrite),
    ) -> Result<Served<KvsResponse>, ServiceError> {
        if let KvsOperation::Write(write) = &mut request.operation
            && let Change::Save(value) = &write.change
            && self.router.handle().level().await? < Level::Strings
        {
            let key = write.key.clone();
            let get = KvsRequest::new(KvsOperation::Get { key }, request.metadata.clone());
            let read = availability::kvs(self.router, get, self.waiver.clone()).await?;
            if write.options.if_exists && read.response.value.is_none() {
                return Ok(read);
            }
            let text = text_of(value).expect("a save has a string");
            *write = self.write_over(&read.response, write, &text);
            request.metadata.deps = read.response.metadata.deps;
            request.metadata.timestamp = read.response.metadata.timestamp;
        }
        request.operation.as_write().inspect(|it| on_write(it));
        availability::kvs(self.router, request, self.waiver).await
    }

    /// Returns the write that stands for `save` below level 4.
    fn write_over(&self, read: &KvsResponse, save: &ClientWrite, text: &str) -> ClientWrite {
        let key = save.key.clone();
        let old = read.value.as_ref();
        let left = old.and_then(|it| it.ttl_ms).map(Expire::After);
        let expire = save.options.expire.or(left).unwrap_or(Expire::Never);
        if let Some(old) = old.filter(|_| expire != Expire::Never && !self.is_evictable) {
            if text_of(&old.value).as_deref() == Some(text) {
                return ClientWrite::touch(key, expire);
            }
            if let Some(field) = box_field(&old.value).filter(|_| !is_integer(text)) {
                let fields = vec![(field.into(), Value::new(&format!("{text:?}")))];
                let mut write = ClientWrite::patch(key, Patch::Fields(fields));
                write.options.if_exists = true;
                write.options.expire = save.options.expire;
                return write;
            }
        }
        json_put(key, text, expire, self.number)
    }
}

/// Returns a SET. `None` stands for KEEPTTL.
pub(crate) fn save(key: Key, text: &str, expire: Option<Expire>) -> ClientWrite {
    let value = Value::of_string(text.as_bytes(), expire != Some(Expire::Never));
    ClientWrite::save(key, value, expire)
}

/// Returns the PUT of a string in the form of level 3. `number` names the field of its box.
pub(super) fn json_put(key: Key, text: &str, expire: Expire, number: usize) -> ClientWrite {
    let ttl_ms = match expire {
        Expire::After(ms) => Some(ms),
        Expire::Never => None,
    };
    let json = match ttl_ms {
        _ if is_integer(text) => text.to_owned(),
        Some(_) => format!(r#"{{"$2{number:07}":{text:?}}}"#),
        None => format!("{text:?}"),
    };
    ClientWrite {
        ttl_ms,
        ..ClientWrite::put(key, Value::new(&json).expect("a box is shallow"))
    }
}

/// Returns the reply to a GET, or `None` if the value is no string.
pub(crate) fn text_of(value: &Value) -> Option<String> {
    String::from_utf8(value.string_bytes()?.into_owned()).ok()
}

/// Returns the name of the first field, if the value's JSON form is a box.
pub(super) fn box_field(value: &Value) -> Option<String> {
    let value = value.to_json();
    let (name, _) = value.json().strip_prefix("{\"")?.split_once('"')?;
    Some(name.to_owned())
}

fn is_integer(text: &str) -> bool {
    text.parse::<i64>().is_ok()
}
