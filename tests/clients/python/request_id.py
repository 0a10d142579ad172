"""The snippet of docs/manual/clients/python.md; tests/clients/request_ids.rs runs it."""

import uuid

from session import connect_as_told

cluster, session = connect_as_told()
session.set_keyspace("ks")

update = "UPDATE views SET total = total + 1 WHERE page = '/home'"
payload = {"starling-request-id": uuid.uuid4().bytes}
session.execute(update, custom_payload=payload)
session.execute(update, custom_payload=payload)  # a retry: the total stays 1

cluster.shutdown()
