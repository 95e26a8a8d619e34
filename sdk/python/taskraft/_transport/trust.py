"""TLS with masters: whom to believe, and why.

A cluster's certificates are signed by a CA that no machine knows. A token names that CA by its
pin: the first 16 bytes of the SHA-256 of its public key. So the CA's certificate may come from
anybody. It is taken from the server's own chain, compared with the pin, and from then on it is
the only root that is trusted. Only then is anything said.

A cluster's CA signs only for masters, so the host name does not matter. Any other CA, such as a
proxy's, also signs for other sites, and gets ordinary TLS with the real host name.
"""

from __future__ import annotations

import hashlib
import re
import ssl
from collections.abc import Awaitable, Callable
from pathlib import Path
lazy import tempfile

from .._core.per_process import this_process
from .._core.textfile import decode_text
from ..errors import NotTrusted
from .settings import Address, Settings
from .token import pin_text

ZONE = ".taskraft.internal"  # PIN.taskraft.internal asks for the certificate of that key

_PEM = re.compile("-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.S)

# Opens a connection and completes the TLS handshake, with a context and a server name.
Dial = Callable[[ssl.SSLContext, str], Awaitable[ssl.SSLSocket]]


class Trust:
    """Makes TLS connections to masters. It may be used from many threads."""

    def __init__(self, settings: Settings) -> None:
        self._cert = settings.cert_file
        self._pin = settings.pin
        self._proxies = settings.trusted_proxies() if settings.trust_proxy else set()
        self._cluster_cas: list[bytes] = []  # none, with a pin: they are yet to be fetched
        self._other_cas: list[bytes] = []  # none, without a pin: the system's CAs are trusted
        self._contexts: dict[bool, tuple[object, ssl.SSLContext]] = {}  # by pinned: see _context
        self._was_pinned: dict[Address, bool] = {}  # how each server was last verified
        self._verified_by_name: set[Address] = set()
        if settings.ca_file:
            self._read_cas(settings.ca_file)
        if self._cluster_cas:
            self._context(pinned=True)  # reports a bad file now
        if self._other_cas or not self._pin:
            self._context(pinned=False)

    def _read_cas(self, file: str) -> None:
        with open(file, "rb") as f:
            data = f.read()
        text = decode_text(data, file)
        authorities = [ssl.PEM_cert_to_DER_cert(pem) for pem in _PEM.findall(text)]
        if not authorities:
            raise ValueError(f"{file} has no certificate")
        for ca in authorities:
            if not _is_cluster_ca(ca):
                self._other_cas.append(ca)
            elif not self._pin or pin_of_ca(ca) == self._pin:
                self._cluster_cas.append(ca)  # two, while a cluster changes its key
        if self._cluster_cas:
            self._pin = pin_of_ca(self._cluster_cas[0])
        elif self._pin and not self._proxies:
            raise NotTrusted(f"{file} is the CA of another cluster than the token: add the output of taskraft key ca, or for a proxy set TASKRAFT_TRUST_PROXY")

    def _context(self, pinned: bool) -> ssl.SSLContext:
        """Returns the context for the cluster's CA, or for the other CAs.

        It is built again after a fork and after ssl was patched. Under gunicorn --preload, gevent
        replaces ssl.SSLContext after the application has loaded, and a context of the old class
        cannot wrap gevent's sockets.
        """
        now, built = (this_process(), ssl.SSLContext), self._contexts.get(pinned)
        if built is not None and built[0] == now:
            return built[1]
        context = _context(self._cert)
        context.check_hostname = not pinned
        for ca in self._cluster_cas if pinned else self._other_cas:
            context.load_verify_locations(cadata=ca)
        if not pinned and not self._other_cas:
            context.load_default_certs()
        self._contexts[pinned] = now, context
        return context

    async def connect(self, to: Address, dial: Dial) -> ssl.SSLSocket:
        """Opens a TLS connection to a master of the cluster, or to the certified owner of a host name."""
        try:
            return await self._connect(to, dial)
        except NotTrusted as e:
            if to in self._verified_by_name:  # an outage: a proxy that is starting shows a default certificate
                raise OSError(f"no longer shows a valid certificate ({e})") from None
            raise

    async def _connect(self, to: Address, dial: Dial) -> ssl.SSLSocket:
        if to.host in self._proxies:
            return await self._handshake(to, dial, pinned=False)
        if self._pin and not self._cluster_cas:
            self._cluster_cas = [await self._fetch_ca(to, dial)]
        if not (self._cluster_cas and self._other_cas):
            return await self._handshake(to, dial, pinned=bool(self._pin))
        # Each kind of CA needs its own server name, and so its own handshake.
        pinned = self._was_pinned.get(to, True)
        try:
            return await self._handshake(to, dial, pinned)
        except (NotTrusted, ssl.SSLError, ConnectionResetError):
            tls = await self._handshake(to, dial, not pinned)
        self._was_pinned[to] = not pinned
        return tls

    async def _handshake(self, to: Address, dial: Dial, pinned: bool) -> ssl.SSLSocket:
        name = pin_text(self._pin) + ZONE if pinned else to.host
        try:
            tls = await dial(self._context(pinned), name)
        except ssl.SSLCertVerificationError as e:
            hint = "" if self._pin or self._other_cas else ": set TASKRAFT_CA_FILE (taskraft key ca)"
            if to.host in self._proxies:
                raise NotTrusted(f"cannot verify the proxy {to}: {e.verify_message}: add its CA to TASKRAFT_CA_FILE") from None
            raise NotTrusted(f"{to} is no master of this cluster: {e.verify_message}{hint}") from None
        if not pinned:
            self._verified_by_name.add(to)
        return tls

    async def _fetch_ca(self, to: Address, dial: Dial) -> bytes:
        """Takes the CA that the pin names out of the server's chain, and says nothing to it."""
        context = _context("")
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        with await dial(context, pin_text(self._pin) + ZONE) as tls:
            for certificate in tls.get_unverified_chain()[1:]:
                if pin_of_ca(certificate) == self._pin:
                    return certificate
        raise NotTrusted(f"{to} is no master of the cluster that the token is for: if it is a proxy that may see the token, set TASKRAFT_TRUST_PROXY={to.host}")


def _context(cert_file: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    if cert_file:
        _load_certificate(context, cert_file)
    return context


def _load_certificate(context: ssl.SSLContext, file: str) -> None:
    """Loads a client's certificate and key. OpenSSL reads them only from a file, and not as UTF-16."""
    data = Path(file).read_bytes()
    pem = decode_text(data, file).encode()
    if pem == data:
        context.load_cert_chain(file)
        return
    with tempfile.TemporaryDirectory() as directory:  # which only this user can read
        copy = Path(directory, "client.pem")
        copy.write_bytes(pem)
        context.load_cert_chain(copy)


def _is_cluster_ca(certificate: bytes) -> bool:
    """Reports whether a CA is a cluster's, which is named after its own pin."""
    return f"taskraft cluster {pin_text(pin_of_ca(certificate))}".encode() in certificate


def pin_of_ca(certificate: bytes) -> bytes:
    """Returns the pin of a certificate's public key."""
    return hashlib.sha256(public_key(certificate)).digest()[:16]


def public_key(certificate: bytes) -> bytes:
    """Returns the SubjectPublicKeyInfo out of a certificate in DER.

    It is the sixth field behind the version: serial number, algorithm, issuer, validity and
    subject come before it.
    """
    begin, _ = _field(certificate, 0)  # Certificate
    begin, _ = _field(certificate, begin)  # TBSCertificate
    if certificate[begin : begin + 1] == b"\xa0":  # the version
        _, begin = _field(certificate, begin)
    for _ in range(5):
        _, begin = _field(certificate, begin)
    _, end = _field(certificate, begin)
    return certificate[begin:end]


def _field(der: bytes, at: int) -> tuple[int, int]:
    """Returns where the content of a DER value begins, and where it ends."""
    if at + 2 > len(der):
        raise NotTrusted("the server's certificate cannot be read")
    size, begin = der[at + 1], at + 2
    if size & 0x80:
        digits = size & 0x7F
        size, begin = int.from_bytes(der[begin : begin + digits], "big"), begin + digits
    if begin + size > len(der):
        raise NotTrusted("the server's certificate cannot be read")
    return begin, begin + size
