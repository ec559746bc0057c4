"""Uses a client that openapi-python-client has generated, and prints the result of each call."""

import json
import sys

from generated import Client
from generated.api.keys import delete_key, get_key, put_key
from generated.models import DeleteRequest, PutRequest

client = Client(base_url=sys.argv[1])
created = put_key.sync("k", client=client, body=PutRequest(value=1))
replaced = put_key.sync("k", client=client, body=PutRequest(value=2, causal_metadata=created.causal_metadata))
found = get_key.sync("k", client=client, causal_metadata=json.dumps(replaced.causal_metadata.to_dict()))
unchanged = DeleteRequest(causal_metadata=found.causal_metadata, if_unchanged=found.causal_metadata)
deleted = delete_key.sync("k", client=client, body=unchanged)
print(*(response.result for response in (created, replaced, found, deleted)))
