"""Certificates, passwords and tokens of the user alice, and the listeners on which she logs in.

Suites find the logins in the variable `LOGINS`, one per line, with tabs between the name of the test, the address,
`security.protocol`, the SASL mechanism, the right secret and a wrong one. Without a mechanism, a secret is the path of
a PEM file with a key and a certificate. `AUTHORITY` is the path of the certificate that clients must trust.

`HTTP_LOGINS` has the logins to the schema registry: on each line the kind (basic, bearer or certificate), the URL, the
right secret and a wrong one.
"""

import base64
import json
import subprocess
import time
from pathlib import Path

PASSWORD = "secret-of-alice"
SCRAM = ("SCRAM-SHA-256", "SCRAM-SHA-512")
MECHANISMS = ("PLAIN", *SCRAM, "OAUTHBEARER")
# Distance of each listener from the first port of the broker.
PORTS = {"SASL_PLAINTEXT": 5, "SASL_SSL": 6, "SSL": 7}
ISSUER, AUDIENCE = "https://login.example.org", "kafka"
MODULES = "org.apache.kafka.common.security"


def openssl(*words, given: bytes = b"") -> bytes:
    command = ["openssl", *map(str, words)]
    return subprocess.run(command, input=given, capture_output=True, check=True).stdout


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Credentials:
    def __init__(self, folder: Path):
        folder.mkdir(parents=True)
        self.folder = folder
        # Python's clients reject a CA without this extension.
        self.signer = self._certificate("authority", "-addext", "keyUsage=critical,keyCertSign")
        self.authority = folder / "trusted.pem"
        self.authority.write_bytes(openssl("x509", "-in", self.signer))
        signed = ("-CA", self.signer, "-addext", "basicConstraints=critical,CA:false")
        self.broker = self._certificate("broker", *signed, "-addext", "subjectAltName=IP:127.0.0.1")
        self.alice = self._certificate("alice", *signed)
        self.stranger = self._certificate("stranger")
        modulus = openssl("rsa", "-in", self.signer, "-noout", "-modulus").split(b"=")[1]
        key = {"kty": "RSA", "kid": "1", "alg": "RS256", "use": "sig", "e": "AQAB"}
        key["n"] = base64url(bytes.fromhex(modulus.decode()))
        (folder / "keys.json").write_text(json.dumps({"keys": [key]}))
        self.keys_url = (folder / "keys.json").as_uri()

    def _certificate(self, name: str, *options) -> Path:
        path = self.folder / f"{name}.pem"
        new = ("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}")
        path.write_bytes(openssl(*new, *options, "-keyout", "-", "-out", "-"))
        return path

    def _token(self, key: Path) -> str:
        now = int(time.time())
        claims = {"sub": "alice", "iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": now + 86_400}
        parts = ({"alg": "RS256", "typ": "JWT", "kid": "1"}, claims)
        signed = ".".join(base64url(json.dumps(part).encode()) for part in parts)
        signature = openssl("dgst", "-sha256", "-sign", key, given=signed.encode())
        return f"{signed}.{base64url(signature)}"

    def listeners(self, port: int) -> list:
        return [f"{protocol}://127.0.0.1:{port + offset}" for protocol, offset in PORTS.items()]

    def first_users(self) -> list:
        """Options of `klamm serve` and of `kafka-storage format`."""
        users = (f"{mechanism}=[name=alice,password={PASSWORD}]" for mechanism in SCRAM)
        return [word for user in users for word in ("--add-scram", user)]

    def settings(self, for_kafka: bool = False) -> dict:
        """Other users than alice have no rights on these listeners."""
        settings = {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:alice",
            # klamm doubles it for each further failure.
            "connection.failed.authentication.delay.ms": 0,
            "delegation.token.secret.key": "secret-of-the-broker",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.broker,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.authority,
            "ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            "sasl.oauthbearer.jwks.endpoint.url": self.keys_url,
            "sasl.oauthbearer.expected.issuer": ISSUER,
            "sasl.oauthbearer.expected.audience": AUDIENCE,
            "sasl.oauthbearer.user.prefix": "",
        }
        of_listener = {
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            "plain.sasl.jaas.config": f'{MODULES}.plain.PlainLoginModule required user_alice="{PASSWORD}";',
            "scram-sha-256.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
            "scram-sha-512.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
            "oauthbearer.sasl.jaas.config": f"{MODULES}.oauthbearer.OAuthBearerLoginModule required;",
        }
        if for_kafka:
            handler = f"{MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler"
            of_listener["oauthbearer.sasl.server.callback.handler.class"] = handler
        for listener in ("sasl_plaintext", "sasl_ssl"):
            for key, value in of_listener.items():
                settings[f"listener.name.{listener}.{key}"] = value
        return settings

    def environment(self, port: int) -> dict:
        tokens = (self._token(self.signer), self._token(self.stranger))
        logins = [("certificate", "SSL", "", self.alice, self.stranger)]
        for protocol, suffix in (("SASL_PLAINTEXT", ""), ("SASL_SSL", "-tls")):
            for mechanism in MECHANISMS:
                secrets = tokens if mechanism == "OAUTHBEARER" else (PASSWORD, "guess")
                logins.append((mechanism.lower() + suffix, protocol, mechanism, *secrets))
        lines = [
            f"login-{name}\t127.0.0.1:{port + PORTS[protocol]}\t{protocol}\t{mechanism}\t{right}\t{wrong}"
            for name, protocol, mechanism, right, wrong in logins
        ]
        http = [
            f"{kind}\thttps://127.0.0.1:{port + PORTS[protocol]}\t{right}\t{wrong}"
            for kind, protocol, right, wrong in (
                ("basic", "SASL_SSL", PASSWORD, "guess"),
                ("bearer", "SASL_SSL", *tokens),
                ("certificate", "SSL", self.alice, self.stranger),
            )
        ]
        return {
            "LOGINS": "\n".join(lines),
            "HTTP_LOGINS": "\n".join(http),
            "AUTHORITY": str(self.authority),
        }
