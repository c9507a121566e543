"""A backend for `flotilla serve`: sign-in by cookie, moderation, an archive, and who is online.

Usage: python3 backend.py [PORT] [DATABASE]
"""
import base64
import hmac
import json
import os
import re
import secrets
import sqlite3
import sys
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

PORT = int(sys.argv[1]) if len(sys.argv) > 1 else 8000
DATABASE = sys.argv[2] if len(sys.argv) > 2 else "chat.sqlite"
KEY = base64.b64decode(os.environ["FLOTILLA_BACKEND_SECRET"].strip().removeprefix("whsec_"))
BODY_BYTES_MAX = 32 * 1024 * 1024
SCHEMA = """
    CREATE TABLE IF NOT EXISTS sessions (id TEXT PRIMARY KEY, user TEXT);
    CREATE TABLE IF NOT EXISTS events (id TEXT UNIQUE, type TEXT, channel TEXT, user TEXT, text TEXT);
    CREATE TABLE IF NOT EXISTS online (user TEXT PRIMARY KEY);
"""


def is_signed(headers, body):
    timestamp = headers.get("webhook-timestamp", "")
    if not timestamp.isdecimal() or abs(time.time() - int(timestamp)) > 300:
        return False
    content = f"{headers.get('webhook-id')}.{timestamp}.".encode() + body
    expected = b"v1," + base64.b64encode(hmac.digest(KEY, content, "sha256"))
    signatures = headers.get("webhook-signature", "").encode().split()
    return any(hmac.compare_digest(expected, signature) for signature in signatures)


def authenticate(db, call):
    cookie = re.search(r"(?:^|; *)session=(\w+)", call["headers"].get("cookie", ""))
    session = cookie and db.execute("SELECT user FROM sessions WHERE id = ?", [cookie[1]]).fetchone()
    if not session:
        return {"allow": False}
    # The node asks again before then, so a deleted session loses its connections within five minutes.
    return {"allow": True, "userId": session[0], "expiresAt": int(time.time() + 300) * 1000}


def authorize(db, call):
    return {"allow": call["kind"] == "channel" and call["name"].startswith("room:")}


def publish(db, call):
    text = call.get("text")
    if text is None or len(text) > 2000:
        return {"allow": False, "reason": "Send up to 2,000 characters."}
    return {"allow": True, "text": re.sub(r"(?i)\bdarn\b", "****", text)}


CALLS = {"authenticate": authenticate, "authorize": authorize, "publish": publish}


def store(db, event):
    row = [event["id"], event["type"], event["channel"], event["userId"], event.get("text")]
    # An event may come twice. Its unique id makes it count once.
    if db.execute("INSERT OR IGNORE INTO events VALUES (?, ?, ?, ?, ?)", row).rowcount == 0:
        return
    if event["type"] == "online":
        db.execute("INSERT OR IGNORE INTO online VALUES (?)", [event["userId"]])
    elif event["type"] == "offline":
        db.execute("DELETE FROM online WHERE user = ?", [event["userId"]])
    elif event["type"] == "gap":
        print("events are missing:", event["dropped"], file=sys.stderr)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        with closing(sqlite3.connect(DATABASE)) as db:
            if self.path == "/online":
                self.answer(200, [user for (user,) in db.execute("SELECT user FROM online ORDER BY user")])
            elif self.path == "/archive":
                query = "SELECT channel, user, text FROM events WHERE type = 'message' ORDER BY rowid"
                self.answer(200, db.execute(query).fetchall())
            else:
                self.answer(404, "no such route")

    def do_POST(self):
        length = int(self.headers.get("content-length", 0))
        if not 0 <= length <= BODY_BYTES_MAX:
            return self.answer(413, "too large")
        body = self.rfile.read(length)
        # The transaction commits before the answer: after a 200, the node does not send the events again.
        with closing(sqlite3.connect(DATABASE)) as db, db:
            answer = self.route(db, body)
        self.answer(*answer)

    def route(self, db, body):
        if self.path == "/login":
            # Your application checks a password here.
            user, session = parse_qs(body.decode()).get("name", ["guest"])[0], secrets.token_hex(16)
            db.execute("INSERT INTO sessions VALUES (?, ?)", [session, user])
            return 200, user, f"session={session}; Path=/; HttpOnly; SameSite=Lax"
        if not is_signed(self.headers, body):
            return 401, "wrong signature"
        request = json.loads(body)
        if self.path == "/calls":
            return 200, CALLS[request["call"]](db, request)
        if self.path == "/events":
            for event in request["events"]:
                store(db, event)
            return 200, "stored"
        return 404, "no such route"

    def answer(self, status, value, cookie=None):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        if cookie:
            self.send_header("set-cookie", cookie)
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 256  # A node makes up to 64 calls at once.


with closing(sqlite3.connect(DATABASE)) as db:
    db.executescript(SCHEMA)
server = Server(("127.0.0.1", PORT), Handler)
print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
