"""TLS with masters: whom to believe, and why.

A cluster's certificates are signed by a CA that no machine knows. A token names that CA by its
pin: the first 16 bytes of the SHA-256 of its public key. So the CA's certificate may come from
anybody. It is taken from the server's own chain, compared with the pin, and from then on it is
the only root that is trusted. Only then is anything said.
"""

from __future__ import annotations

import hashlib
import json
import re
import ssl
from collections.abc import Awaitable, Callable

from .errors import NotTrusted
from .process import this_process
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
        self._authorities: list[bytes] = []  # none, with a pin: they are yet to be fetched
        self._built: tuple[object, ssl.SSLContext] | None = None  # for what, and the context
        if settings.ca_file:
            with open(settings.ca_file, "rb") as f:
                data = f.read()
            text = data.decode(json.detect_encoding(data), errors="replace")
            authorities = [ssl.PEM_cert_to_DER_cert(pem) for pem in _PEM.findall(text)]
            if not authorities:
                raise ValueError(f"{settings.ca_file} has no certificate")
            pins = [pin_of_ca(ca) for ca in authorities]  # two, while a cluster changes its key
            if self._pin and self._pin not in pins:
                raise NotTrusted(f"{settings.ca_file} is the CA of another cluster than the token")
            self._pin = self._pin or pins[0]
            self._authorities = authorities
        if self._authorities or not self._pin:
            self._context()  # reports a bad file now

    def _context(self) -> ssl.SSLContext:
        """Returns the context, which is built again after a fork and after ssl was patched.

        Under gunicorn --preload, gevent replaces ssl.SSLContext after the application has loaded,
        and a context of the old class cannot wrap gevent's sockets.
        """
        now, built = (this_process(), ssl.SSLContext), self._built
        if built is not None and built[0] == now:
            return built[1]
        if self._authorities:
            context = self._only(*self._authorities)
        else:
            if self._pin:
                raise NotTrusted("the cluster's CA is not known yet")
            context = _context(self._cert)
            context.load_default_certs()
        self._built = now, context
        return context

    async def prepare(self, to: Address, dial: Dial) -> None:
        """Finds out which CA to believe, on a connection of its own, unless that is known."""
        if self._pin and not self._authorities:
            self._authorities = [await self._fetch_ca(to, dial)]

    async def connect(self, to: Address, dial: Dial) -> ssl.SSLSocket:
        """Opens a TLS connection whose other end has proved to be a master of the cluster."""
        name = pin_text(self._pin) + ZONE if self._pin else to.host
        try:
            return await dial(self._context(), name)
        except ssl.SSLCertVerificationError as e:
            hint = "" if self._pin else ": set TASKRAFT_CA_FILE (taskraft key ca)"
            raise NotTrusted(f"{to} is no master of this cluster: {e.verify_message}{hint}") from None

    def _only(self, *authorities: bytes) -> ssl.SSLContext:
        """Trusts these alone. They sign for nobody but masters to be servers, whatever the name."""
        context = _context(self._cert)
        context.check_hostname = False
        for ca in authorities:
            context.load_verify_locations(cadata=ca)
        return context

    async def _fetch_ca(self, to: Address, dial: Dial) -> bytes:
        """Takes the CA that the pin names out of the server's chain, and says nothing to it."""
        context = _context("")
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        with await dial(context, pin_text(self._pin) + ZONE) as tls:
            for certificate in _chain(tls)[1:]:
                if pin_of_ca(certificate) == self._pin:
                    return certificate
        raise NotTrusted(f"{to} is no master of the cluster that the token is for")


def _context(cert_file: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    if cert_file:
        context.load_cert_chain(cert_file)
    return context


def _chain(tls: ssl.SSLSocket) -> list[bytes]:
    """Returns the certificates that the server has sent, as DER.

    Python has a public method for it from 3.13 on. In 3.10 to 3.12, which change no more, the
    same one is on the object below.
    """
    public = getattr(tls, "get_unverified_chain", None)
    if public is not None:
        return list(public())
    below = getattr(getattr(tls, "_sslobj", None), "get_unverified_chain", None)
    if below is None:
        raise NotTrusted("this Python shows no chain: set TASKRAFT_CA_FILE (taskraft key ca)")
    return [ssl.PEM_cert_to_DER_cert(c.public_bytes()) for c in below()]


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
