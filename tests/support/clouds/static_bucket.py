"""A read-only S3 server for benchmarks. moto copies the whole bucket for every listing."""

from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import islice
from threading import Thread
from urllib.parse import parse_qsl, urlsplit

_ITEM = (
    "<{tag}><Key>{key}</Key><VersionId>{number}</VersionId><IsLatest>{is_latest}</IsLatest>"
    "<ETag>{number}</ETag><LastModified>2024-01-01T00:00:00.000Z</LastModified><Size>1</Size></{tag}>"
)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        key = url.path.lstrip("/").partition("/")[2]
        self.server.requests.append(key)
        body = self.server.objects[key][int(query["versionId"])] if key else self._page(query)
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def _page(self, query):
        start = int(query.get("key-marker") or query.get("continuation-token") or 0)
        size = int(query.get("max-keys", 1000))
        items = list(islice(self._items(query), start, start + size + 1))
        if len(items) > size:
            marker = "NextKeyMarker" if "versions" in query else "NextContinuationToken"
            items[-1] = f"<IsTruncated>true</IsTruncated><{marker}>{start + size}</{marker}>"
        return f"<Result>{''.join(items)}</Result>".encode()

    def _items(self, query):
        for key, versions in self.server.objects.items():
            if not key.startswith(query["prefix"]):
                continue
            last = len(versions) - 1
            tag = "Version" if "versions" in query else "Contents"
            yield _ITEM.format(tag=tag, key=key, number=last, is_latest="true")
            if "versions" in query:
                for number in reversed(range(last)):
                    yield _ITEM.format(tag=tag, key=key, number=number, is_latest="false")
                for number in range(self.server.past_locks):
                    for tag in ("DeleteMarker", "Version"):
                        yield _ITEM.format(
                            tag=tag, key=f"{key}.tflock", number=number, is_latest="false"
                        )

    def log_message(self, *_):
        pass


@contextmanager
def static_bucket(objects, past_locks=0):
    """Serve the versions of each key, oldest first, under any bucket name.

    Yield the endpoint, and a list with the key of each request, which is empty for a listing.
    """
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.objects, server.past_locks, server.requests = objects, past_locks, []
        Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", server.requests
        finally:
            server.shutdown()
