"""Describe all routes in OpenAPI. The public functions of schema kl come from the catalog."""

import re
from typing import Any, Final

import msgspec
from sanic import Blueprint, HTTPResponse, Request

from pyengine import db
from pyengine.errors import CODES
from pyengine.store import calls
from server.api import engine

_REFERENCE: Final = "#/components/schemas/{name}"
_TYPES: Final = {
    "boolean": {"type": "boolean"},
    "integer": {"type": "integer"},
    "bigint": {"type": "integer"},
    "numeric": {"type": "number"},
    "double precision": {"type": "number"},
    "json": {},
    "jsonb": {},
}


def blueprint() -> Blueprint:
    """Return the route of the OpenAPI document."""
    routes = Blueprint("openapi")
    routes.add_route(openapi, "/v1/openapi.json", methods=["GET"])
    return routes


async def openapi(request: Request) -> HTTPResponse:
    """Describe all routes in OpenAPI 3.1."""
    database: db.Database = request.app.ctx.database
    async with database.transaction(read_only=True) as conn:
        functions = await db.fetch_value(
            conn,
            "select json_agg(f order by f.name) from kl.functions as f where not f.is_private",
        )
    return HTTPResponse(msgspec.json.encode(describe(functions)), content_type="application/json")


def describe(functions: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the OpenAPI document of the fixed routes, and of these rows of kl.functions."""
    bodies = {route.body for route in engine.ROUTES}
    return {
        "openapi": "3.1.0",
        "info": {"title": "Kilolock", "version": "v1"},
        "security": [{"bearer": []}, {"basic": []}],
        "paths": {
            **_FIXED_ROUTES,
            **{_path(route): {route.method.lower(): _operation(route)} for route in engine.ROUTES},
            **{f"/v1/call/{function['name']}": _describe(function) for function in functions},
        },
        "components": {
            "schemas": {
                "Error": _ERROR,
                **msgspec.json.schema_components(bodies, ref_template=_REFERENCE)[1],
            },
            "securitySchemes": {
                "bearer": {"type": "http", "scheme": "bearer"},
                "basic": {"type": "http", "scheme": "basic"},
            },
        },
    }


def _path(route: engine.Route) -> str:
    return engine.PREFIX + re.sub("<(.*):str>", r"{\1}", route.path)


def _operation(route: engine.Route) -> dict[str, Any]:
    operation: dict[str, Any] = {
        "summary": route.summary,
        "responses": _responses({"type": "object"}),
    }
    if route.method == "POST":
        operation["requestBody"] = _content({"$ref": _REFERENCE.format(name=route.body.__name__)})
    if "<apply_id:" in route.path:
        schema = {"type": "string", "format": "uuid"}
        operation["parameters"] = [
            {"name": "apply_id", "in": "path", "required": True, "schema": schema}
        ]
    return operation


def _responses(schema: dict[str, Any]) -> dict[str, Any]:
    """Return the responses of a route: its result, and an error."""
    error = {"$ref": _REFERENCE.format(name="Error")}
    return {
        "200": {"description": "OK", **_content(schema)},
        "default": {"description": "An error", **_content(error)},
    }


def _content(schema: dict[str, Any]) -> dict[str, Any]:
    return {"content": {"application/json": {"schema": schema}}}


def _describe(function: dict[str, Any]) -> dict[str, Any]:
    summary, _, more = function["description"].partition("\n\n")
    arguments = {a["name"]: _schema(a["type"]) for a in function["arguments"]}
    if function["name"] in calls.TAKE_RESOURCES:
        arguments["resources"] = {"type": "array", "items": {"type": "object"}}
    required = [a["name"] for a in function["arguments"] if a["required"]]
    return {
        "post": {
            "summary": " ".join(summary.split()),
            "description": more,
            "operationId": function["name"],
            "requestBody": {
                "required": bool(required),
                "content": {
                    "application/json": {
                        "schema": {
                            "type": "object",
                            "properties": arguments,
                            "required": required,
                            "additionalProperties": False,
                        }
                    }
                },
            },
            "responses": _responses(_result(function)),
        }
    }


def _result(function: dict[str, Any]) -> dict[str, Any]:
    table = re.fullmatch(r"TABLE\((.*)\)", function["returns"])
    if table:
        columns = (column.split(" ", 1) for column in table[1].split(", "))
        row = {
            "type": "object",
            "properties": {name: _schema(kind, nullable=True) for name, kind in columns},
        }
        return {"type": "array", "items": row}
    return {"type": "array"} if function["returns_set"] else {}


def _schema(kind: str, *, nullable: bool = False) -> dict[str, Any]:
    if kind.endswith("[]"):
        schema: dict[str, Any] = {"type": "array", "items": _schema(kind[:-2])}
    else:
        schema = dict(_TYPES.get(kind.partition("(")[0], {"type": "string"}))
    if nullable and "type" in schema:
        schema["type"] = [schema["type"], "null"]
    return schema


_ERROR: Final[dict[str, Any]] = {
    "type": "object",
    "required": ["error", "message", "details"],
    "properties": {
        "error": {"type": "string", "examples": [row.code for row in CODES]},
        "message": {"type": "string"},
        "details": {"type": "object"},
    },
}
_NAME: Final = {"name": "name", "in": "path", "required": True, "schema": {"type": "string"}}


def _parameters(*names: str) -> list[dict[str, Any]]:
    return [_NAME, *({"name": name, "in": "query", "schema": {"type": "string"}} for name in names)]


def _body(schema: dict[str, Any]) -> dict[str, Any]:
    return _content({"type": "object", **schema})


_WRITE: Final[dict[str, Any]] = {
    "summary": "Write a state or a slice",
    "parameters": _parameters("ID", "slice", "source", "force"),
    "requestBody": _body({}),
    "responses": _responses({"type": "object"}),
}
# The routes that are not in the catalog. OpenAPI cannot express the methods LOCK and UNLOCK.
_FIXED_ROUTES: Final[dict[str, Any]] = {
    "/v1/states/{name}": {
        "get": {
            "summary": "Read a state, a version of it, or a slice",
            "parameters": _parameters("version", "slice"),
            "responses": _responses({"type": "object"}),
        },
        "post": _WRITE,
        "put": _WRITE,
        "delete": {
            "summary": "Delete a state",
            "parameters": _parameters(),
            "responses": _responses({"type": "object"}),
        },
    },
    "/v1/outputs/{name}": {
        "get": {
            "summary": "Read the outputs of a state, or the value of one",
            "parameters": _parameters("output", "slice"),
            "responses": _responses({}),
        }
    },
    "/v1/state-unlock/{name}": {
        "post": {
            "summary": "Release a lock, behind a proxy that refuses the method UNLOCK",
            "parameters": _parameters("slice"),
            "requestBody": _body({"properties": {"ID": {"type": "string"}}}),
            "responses": _responses({"type": "object"}),
        }
    },
    "/v1/version": {
        "get": {
            "summary": "Show the release of the server",
            "security": [],
            "responses": _responses({"type": "object"}),
        }
    },
    "/v1/token": {
        "post": {
            "summary": "Exchange an OpenID Connect identity token for a short-lived token",
            "security": [],
            "requestBody": _body(
                {
                    "properties": {
                        name: {"type": "string"}
                        for name in ("rule", "id_token", "code", "code_verifier")
                    },
                    "required": ["rule"],
                }
            ),
            "responses": _responses({"type": "object"}),
        }
    },
    "/v1/plan-values": {
        "post": {
            "summary": "Mask the values of a plan, as kl plan -values sends it",
            "requestBody": _body(
                {
                    "properties": {
                        "state": {"type": "string"},
                        "objects": {"type": "array", "items": {"type": "object"}},
                    },
                    "required": ["state"],
                }
            ),
            "responses": _responses({"type": "array"}),
        }
    },
    "/v1/check": {
        "post": {
            "summary": "Run policies on the current states, or on plans as kl check sends them",
            "requestBody": _body(
                {
                    "properties": {
                        "environment": {"type": "string"},
                        "plans": {"type": "array", "items": {"type": "object"}},
                        "policies": {"type": "array", "items": {"type": "object"}},
                    }
                }
            ),
            "responses": _responses({"type": "object"}),
        }
    },
    "/v1/query": {
        "post": {
            "summary": "Run one query in SQL, on masked data",
            "requestBody": _body(
                {
                    "properties": {"sql": {"type": "string"}, "preview": {"type": "boolean"}},
                    "required": ["sql"],
                }
            ),
            "responses": _responses({"type": "object"}),
        }
    },
}
