"""The few parts of HTTP/2 (RFC 9113) that router.py needs.

The router sits between Terraform (the client) and a provider plugin (the server), which speak gRPC,
so that a cache can serve the schema calls. It forwards frames without decoding their messages. It
only needs to see which method a call names and when the call ends, and to make Terraform reconnect
if a call needs another destination.
"""

import asyncio
import struct
from typing import Final

import hpack

PREFACE_LENGTH: Final = 24
# A frame starts with its length (3 bytes), type, flags and stream (4 bytes).
EMPTY_SETTINGS: Final = bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
SETTINGS_ACK: Final = bytes([0, 0, 0, 4, 1, 0, 0, 0, 0])
_GOAWAY: Final = bytes([0, 0, 8, 7, 0, 0, 0, 0, 0])
_HEADER_LENGTH: Final = 9
_HEADERS: Final = 1
_END_STREAM: Final = 1
_END_HEADERS: Final = 4


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    """Return the next frame. Raises IncompleteReadError at the end of the connection."""
    header = await reader.readexactly(_HEADER_LENGTH)
    return header + await reader.readexactly(int.from_bytes(header[:3]))


def stream_of(frame: bytes) -> int:
    """Return the ID of a frame's stream. Each gRPC call has its own; 0 is the connection."""
    return int.from_bytes(frame[5:_HEADER_LENGTH])


def path_of(frame: bytes, decoder: hpack.Decoder) -> str:
    """Return the path if a client's frame starts a call. The decoder must see every frame."""
    if frame[3] != _HEADERS:
        return ""
    if frame[4] & ~_END_STREAM != _END_HEADERS:
        raise ValueError("padded or continued headers")
    return dict(decoder.decode(frame[_HEADER_LENGTH:], raw=True))[b":path"].decode()


def ends_call(frame: bytes) -> bool:
    """Return whether a server's frame has the final status of a call."""
    return frame[3] == _HEADERS and bool(frame[4] & _END_STREAM)


def goaway(last_stream: int) -> bytes:
    """Return the frame that makes a client repeat all later calls on a new connection."""
    return _GOAWAY + struct.pack(">II", last_stream, 0)
