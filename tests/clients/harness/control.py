"""HTTP hook on localhost that lets tests control the broker: POST /restart, /stop, /start, /kill9, /settle.

The response is sent when the action is complete, so tests need no sleeps.
"""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import followers

VERBS = ("restart", "stop", "start", "kill9")


class Control:
    def __init__(self, broker, port: int):
        lock = threading.Lock()

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                verb = self.path.strip("/")
                try:
                    with lock:
                        if verb.startswith("followers/"):
                            followers.step(broker, *verb.split("/")[1:])
                        elif verb == "settle":
                            broker.settle()
                        elif verb in VERBS:
                            broker.control(verb)
                        else:
                            raise ValueError(f"unknown verb {verb!r}, one of {', '.join(VERBS)}")
                    status, text = 200, "done\n"
                except Exception as error:  # report any failure to the calling test
                    status, text = 500, f"{error}\n"
                self.send_response(status)
                self.send_header("Content-Length", str(len(text.encode())))
                self.end_headers()
                self.wfile.write(text.encode())

            def log_message(self, *_):
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
        self.url = f"http://127.0.0.1:{port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
