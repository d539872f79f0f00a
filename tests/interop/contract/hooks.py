"""Teaches schemathesis what the OpenAPI document cannot express.

- It sends and reads NDJSON as lists, and checks each line.
- Only the node can sign session tokens. So most valid heartbeats and commands get the token of a
  real session.
- With authentication, all requests need a credential, except heartbeats with a session token.
"""

import json
import os
import urllib.request

import schemathesis
from schemathesis import GenerationMode

LINES = "application/x-ndjson"
TITLE = {"profile": "ada", "content": "metropolis"}


@schemathesis.hook
def before_load_schema(context, raw_schema):
    schemas = raw_schema["components"]["schemas"]
    # The name of a response contains the possible types of its errors.
    for name, response in raw_schema["components"]["responses"].items():
        types = [f"/problems/{type}" for type in name.split(".")[1:]]
        for content in response.get("content", {}).values():
            content["schema"] = {"allOf": [content["schema"], {"properties": {"type": {"enum": types}}}]}
    # The document describes lists, because generated clients cannot handle two forms of a response.
    raw_schema["paths"]["/v1/heartbeats"]["post"]["responses"]["204"] = {"description": "A single heartbeat."}
    for operations in raw_schema["paths"].values():
        for operation in operations.values():
            if operation["operationId"] != "sendHeartbeats":
                operation["security"] = [scheme for scheme in operation.get("security", []) if scheme]
            for part in [operation.get("requestBody", {}), *operation["responses"].values()]:
                for content in part.get("content", {}).values():
                    schema = schemas.get(content["schema"].get("$ref", "").rsplit("/", 1)[-1], {})
                    if "contentSchema" in schema:
                        content["schema"] = {"type": "array", "items": schema["contentSchema"]}


@schemathesis.serializer(LINES, "text/plain")
def send_lines(context, value):
    return "\n".join(map(json.dumps, value)) if isinstance(value, list) else json.dumps(value)


@schemathesis.deserializer(LINES)
def read_lines(context, response):
    return [json.loads(line) for line in response.content.splitlines()]


@schemathesis.hook
def before_call(context, case, kwargs):
    """Adds the token of a real session to three of four valid heartbeats and commands."""
    if case.meta is None or case.meta.generation.mode != GenerationMode.POSITIVE or not case.path.startswith("/v1/"):
        return
    if case.path == "/v1/sync" and isinstance(case.body, dict):
        items = [*(case.body.get("heartbeats") or []), *(case.body.get("commands") or [])]
        if items:
            case.body["profile"] = TITLE["profile"]
    elif case.path == "/v1/heartbeats":
        items = case.body if isinstance(case.body, list) else [case.body]
    else:
        return
    for item in items:
        if isinstance(item, dict) and len(json.dumps(item)) % 4:
            for field in ["profile", "content", "session"]:
                item.pop(field, None)
            item["token"] = token(kwargs)


def token(kwargs, known={}):
    """Returns the token of a session, which is opened on the first call."""
    if not known:
        address = os.environ["NODE_HTTP"]
        headers = {"Content-Type": "application/json", "Authorization": "Bearer " + os.environ["PLAYMARK_KEY"]}
        request = urllib.request.Request(f"http://{address}/v1/sessions", json.dumps(TITLE).encode(), headers)
        with urllib.request.urlopen(request, timeout=10) as response:
            known.update(json.load(response))
    return known["token"]
