"""A mock of S3 on loopback, whose answers take a set time. It checks no signature."""

import re
import threading
import time
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

LATENCY_SECONDS = 0.05


class SlowStore(ThreadingHTTPServer):
    request_queue_size = 512

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.objects: dict[str, bytes] = {}
        self.requests: Counter[str] = Counter()
        # Clear it to make the store hang.
        self.answers = threading.Event()
        self.answers.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def settings(self) -> dict[str, object]:
        return {
            "remote.log.storage.url": "s3://bucket/klamm",
            "rsm.config.endpoint": f"http://127.0.0.1:{self.server_port}",
            "rsm.config.access.key.id": "bench",
            "rsm.config.secret.access.key": "bench",
        }

    def handle_error(self, *_: object) -> None:
        """Nodes are killed during their requests."""

    def server_close(self) -> None:
        self.answers.set()
        self.shutdown()
        super().server_close()


class Request(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: SlowStore

    def log_message(self, *_: object) -> None:
        pass

    def begin(self, kind: str) -> tuple[str, bytes]:
        self.server.answers.wait()
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.requests[kind] += 1
        time.sleep(LATENCY_SECONDS)
        return urlsplit(self.path).path.removeprefix("/bucket/"), body

    def answer(self, status: int, body: bytes | memoryview, within: str = "") -> None:
        self.send_response(status)
        self.send_header("etag", '"0"')
        self.send_header("last-modified", self.date_time_string())
        self.send_header("content-length", str(len(body)))
        if within:
            self.send_header("content-range", within)
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self) -> None:
        name, body = self.begin("put")
        self.server.objects[name] = body
        self.answer(200, b"")

    def do_POST(self) -> None:
        names = re.findall("<Key>(.*?)</Key>", self.begin("delete")[1].decode())
        for name in names:
            self.server.objects.pop(name, None)
        deleted = "".join(f"<Deleted><Key>{name}</Key></Deleted>" for name in names)
        self.answer(200, f"<DeleteResult>{deleted}</DeleteResult>".encode())

    def do_GET(self) -> None:
        if prefix := parse_qs(urlsplit(self.path).query).get("prefix"):
            return self.list(prefix[0])
        found = self.server.objects.get(self.begin("get")[0])
        if found is None:
            return self.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")
        if "range" not in self.headers:
            return self.answer(200, found)
        first, last = map(int, re.findall(r"\d+", self.headers["range"]))
        within = f"bytes {first}-{last}/{len(found)}"
        return self.answer(206, memoryview(found)[first : last + 1], within)

    def list(self, prefix: str) -> None:
        self.begin("list")
        changed = "<LastModified>2026-01-01T00:00:00Z</LastModified>"
        listed = "".join(
            f"<Contents><Key>{name}</Key><Size>{len(body)}</Size>{changed}</Contents>"
            for name, body in self.server.objects.copy().items()
            if name.startswith(prefix)
        )
        self.answer(200, f"<ListBucketResult>{listed}</ListBucketResult>".encode())
