"""Creates, lists and drops secondary indexes."""

from dataclasses import dataclass

from .call import Request, send
from .connection import Connection
from .errors import ConflictError, NotUniqueError
from .raw import send_raw
from .wire import Fields, Json, fields_text, flag, name_of, path_of, split_fields, text


@dataclass(frozen=True)
class Index:
    # If one segment is *, each tenant is indexed separately.
    prefix: str
    fields: list[str]
    unique: bool
    # Queries use it once this is "ready".
    state: str
    # The keys that have made the build of a unique index fail.
    duplicates: list[str]


async def list_indexes(connection: Connection) -> list[Index]:
    listed = await send(connection, Request("GET", "/v1/admin/indexes", "indexes"))
    return [_index_of(found) for found in listed["indexes"]]


async def create_index(
    connection: Connection, prefix: str, fields: Fields, *, unique: bool, wait: bool
) -> Index:
    """Poll the index rather than the job that builds it, because a job ends with its node."""
    body, wait = {"unique": flag(unique, "unique")}, flag(wait, "wait")
    created = await send_raw(connection, "PUT", _path(prefix, fields), body=body)
    # The server has its own spelling of the fields.
    name = (prefix, split_fields(created.get("parameters", created)["fields"]))
    pause = 0.01
    while True:
        listed = await list_indexes(connection)
        index = next((one for one in listed if (one.prefix, one.fields) == name), None)
        if not index:
            raise ConflictError("The index was dropped before it was ready")
        if index.state == "failed":
            message = f"Cannot build the unique index because of {' and '.join(index.duplicates)}"
            raise NotUniqueError(message, {"code": "not_unique", "duplicates": index.duplicates})
        if index.state == "ready" or not wait:
            return index
        await connection.runtime.wait(pause)
        pause = min(1, 2 * pause)


async def drop_index(connection: Connection, prefix: str, fields: Fields) -> bool:
    request = Request("DELETE", _path(prefix, fields), "deleted", is_write=True)
    return bool((await send(connection, request))["deleted"])


def _path(prefix: str, fields: Fields) -> str:
    return path_of("admin", "indexes", prefix=text(prefix, "prefix"), fields=fields_text(fields))


def _index_of(found: Json) -> Index:
    fields = split_fields(found["fields"])
    duplicates = [name_of(one) for one in found.get("holders") or ()]
    return Index(name_of(found, "prefix"), fields, found["unique"], found["state"], duplicates)
