"""CAs and certificates in the form that clusters have, made with openssl."""

import base64
import shlex
import ssl
import subprocess
from pathlib import Path

from taskraft._transport.token import PREFIX, crc32c, pin_text
from taskraft._transport.trust import ZONE, pin_of_ca


def token_for(pin: bytes, own: bytes = bytes(range(16))) -> str:
    """Returns the line of a token for the cluster with this pin."""
    secret = own + pin
    sealed = secret + crc32c(secret).to_bytes(4, "big")
    return PREFIX + base64.b32encode(sealed).decode().lower().rstrip("=")


class Authority:
    """The CA of a cluster that does not exist, or of a company."""

    def __init__(self, directory: Path, company: bool = False) -> None:
        self._dir = directory
        directory.mkdir()
        self._openssl("req -x509 -nodes -subj /CN=ca -days 2 -keyout ca.key -out ca.pem", key=True)
        self.file = directory / "ca.pem"
        self.pin = pin_of_ca(ssl.PEM_cert_to_DER_cert(self.file.read_text()))
        if not company:
            self._openssl(f"req -x509 -subj '/CN=taskraft cluster {pin_text(self.pin)}' -days 2 -key ca.key -out ca.pem")

    def server(self, name: str = "") -> ssl.SSLContext:
        """Returns what a server of this cluster needs, or one with another name."""
        (self._dir / "names").write_text(f"subjectAltName=DNS:{name or pin_text(self.pin) + ZONE}")
        self._openssl("req -nodes -subj /CN=n1 -keyout leaf.key -out leaf.csr", key=True)
        self._openssl(
            "x509 -req -in leaf.csr -CA ca.pem -CAkey ca.key -days 2 -extfile names -out leaf.pem"
        )
        return chain(
            self._dir / "chain.pem", self._dir / "leaf.pem", self.file, self._dir / "leaf.key"
        )

    def _openssl(self, arguments: str, key: bool = False) -> None:
        curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"] if key else []
        command = ["openssl", *shlex.split(arguments), *curve]
        subprocess.run(command, cwd=self._dir, check=True, capture_output=True)


def chain(to: Path, *parts: Path) -> ssl.SSLContext:
    """Returns the context of a server that shows these certificates."""
    to.write_text("".join(part.read_text() for part in parts))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(to)
    return context
