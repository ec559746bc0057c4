"""Uses a client that openapi-python-client has generated, and prints the result of each call."""

import json
import sys

from generated import Client
from generated.api.keys import delete_key, get_key, patch_key, put_key
from generated.models import DeleteRequest, PatchRequest, PutRequest

client = Client(base_url=sys.argv[1])
created = put_key.sync("k", client=client, body=PutRequest(value=1))
replaced = put_key.sync("k", client=client, body=PutRequest(value=2, causal_metadata=created.causal_metadata))
patched = patch_key.sync("k", client=client, body=PatchRequest(increment=3, causal_metadata=replaced.causal_metadata))
assert patched.value == 5
found = get_key.sync("k", client=client, causal_metadata=json.dumps(patched.causal_metadata.to_dict()))
unchanged = DeleteRequest(causal_metadata=found.causal_metadata, if_unchanged=found.causal_metadata)
deleted = delete_key.sync("k", client=client, body=unchanged)
print(*(response.result for response in (created, replaced, patched, found, deleted)))
