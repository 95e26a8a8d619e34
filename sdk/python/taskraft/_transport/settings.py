"""Where the masters are, and how they are trusted."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import urlsplit

from .._core.convert import simplify, to_list, to_text
from .token import PREFIX, check, pin_of_token, read_token

DEFAULT_MASTERS = "127.0.0.1:7402,127.0.0.1:7412,127.0.0.1:7422"
_VARIABLES = [f"TASKRAFT_{n}" for n in ("HTTP", "TOKEN", "TOKEN_FILE", "CA_FILE", "CERT_FILE", "TRUST_PROXY")]
_PATH = re.compile(r"[!-~]*")


@dataclass(frozen=True)
class Address:
    """One master's HTTP port."""

    host: str
    port: int
    tls: bool
    prefix: str = ""  # the path below which a proxy serves the masters

    @property
    def authority(self) -> str:
        """Host and port, as in a URL."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def __str__(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.authority}{self.prefix}"


@dataclass(frozen=True)
class Settings:
    """What a client needs to know.

    masters are host:port or URLs; one that answers is enough. Without a scheme TLS is spoken if
    there is a token, a CA or a certificate. token is the cluster's line for this program; it is
    sent to nobody but masters that have proved to be of that cluster. token_file is a file that
    has it. ca_file is what `taskraft key ca` prints, or the CA of a proxy, and cert_file what
    `taskraft key cert` writes. Clients read the files anew every ten seconds.

    clusters is a file that says in which cluster a queue is, and takes the place of all others.

    trust_proxy has the host names, separated by commas, of proxies that end TLS and may see the
    token. They are verified by name, with the other CAs in ca_file or else with the system's.
    """

    masters: Sequence[str] = ()
    token: str = field(default="", repr=False)
    ca_file: str = ""
    cert_file: str = ""
    token_file: str = ""
    clusters: str = ""
    trust_proxy: str = ""

    def __post_init__(self) -> None:
        """Converts the values of configuration libraries, such as None for a missing token or a Path for a file."""
        converted: dict[str, Any] = {"masters": _to_masters(self.masters or ())}
        for name in ("token", "trust_proxy"):
            converted[name] = to_text(getattr(self, name) or "", name)
        for name in ("ca_file", "cert_file", "token_file", "clusters"):
            converted[name] = _to_path(getattr(self, name) or "", name)
        for name, value in converted.items():
            object.__setattr__(self, name, value)  # the class is frozen

    @classmethod
    def from_environment(cls, env: Mapping[str, str] = os.environ) -> Settings:
        """Reads TASKRAFT_CLUSTERS, or _HTTP, _TOKEN or _TOKEN_FILE, _CA_FILE, _CERT_FILE and _TRUST_PROXY."""
        if env.get("TASKRAFT_CA_FILE") == "":  # unset, as for the CLI and Go
            env = {name: value for name, value in env.items() if name != "TASKRAFT_CA_FILE"}
        for name in ("TASKRAFT_CLUSTERS", *_VARIABLES):
            if name in env and not env[name].strip():
                raise ValueError(f"{name}: set but empty")
            if name in _VARIABLES and name in env and "TASKRAFT_CLUSTERS" in env:
                raise ValueError(
                    f"{name} and TASKRAFT_CLUSTERS are set: want one of them, "
                    "as the file has the masters and proofs of each cluster"
                )
        if "TASKRAFT_CLUSTERS" in env:
            return cls(clusters=env["TASKRAFT_CLUSTERS"])
        if "TASKRAFT_HTTP" not in env and "TASKRAFT_MASTERS" in env:
            raise ValueError(
                "TASKRAFT_HTTP is missing. TASKRAFT_MASTERS names the masters' gRPC ports; "
                "this program needs their HTTP ports, which are two higher unless set"
            )
        return cls(
            masters=env.get("TASKRAFT_HTTP", DEFAULT_MASTERS),
            token=env.get("TASKRAFT_TOKEN", "").strip(),
            ca_file=env.get("TASKRAFT_CA_FILE", ""),
            cert_file=env.get("TASKRAFT_CERT_FILE", ""),
            token_file=env.get("TASKRAFT_TOKEN_FILE", ""),
            trust_proxy=env.get("TASKRAFT_TRUST_PROXY", ""),
        )

    def with_token(self) -> Settings:
        """Returns the same with the token that the file has now."""
        if self.token and self.token_file:
            raise ValueError("a token and a token file are given: want one of them")
        if self.cert_file and (self.token or self.token_file):
            raise ValueError("a token and a certificate are given: want one of them")
        if self.token_file:
            return replace(self, token=read_token(self.token_file), token_file="")
        if self.token:
            check(self.token)
        return self

    @property
    def pin(self) -> bytes:
        """The pin of the cluster that the token names; empty if it names none."""
        return pin_of_token(self.token) if self.token.startswith(PREFIX) else b""

    def trusted_proxies(self) -> set[str]:
        """Returns the host names of trust_proxy, which must be those of configured addresses."""
        names = {name.strip().lower() for name in self.trust_proxy.split(",") if name.strip()}
        hosts = {a.host for a in self.addresses()}
        if not names <= hosts:
            raise ValueError(f"the trusted proxy is not among the masters' addresses: want its host name, such as {min(hosts)}")
        return names

    def addresses(self) -> list[Address]:
        """Returns the masters' addresses, and refuses those that would give the token away."""
        secure = bool(self.token or self.token_file or self.ca_file or self.cert_file)
        _reject_secrets(",".join(self.masters))  # a comma in a password has split its address
        found = [parse_address(m, secure) for m in self.masters]
        if not found:
            raise ValueError("no master given")
        for a in found:
            if secure and not a.tls:
                raise ValueError(f"{a}: a token or certificate is for https")
        return found


def _to_masters(value: Any) -> Sequence[str]:
    """Returns addresses as texts. A single text can have several, separated by commas."""
    value = simplify(value)
    if isinstance(value, str):
        return tuple(master.strip() for master in value.split(",") if master.strip())
    masters = [to_text(master, "masters") for master in to_list(value, "masters")]
    return masters if isinstance(value, list) else tuple(masters)


def _to_path(value: Any, name: str) -> str:
    value = simplify(value)
    return os.fsdecode(value) if isinstance(value, (str, bytes, os.PathLike)) else to_text(value, name)


def _reject_secrets(text: str) -> None:
    """Rejects an address that may have user information or a query, so that no later error can quote them.

    It does not parse the text, because a slash or a bracket in a password makes a parser take it for another part.
    """
    if any(mark in text for mark in "@?#"):
        raise ValueError("a master's address has more than a host, a port and a path: want no @, ? or # (in a path, write %40 for @)")


def parse_address(text: str, secure: bool) -> Address:
    """Reads host:port or a URL. secure says whether an address without a scheme uses TLS."""
    _reject_secrets(text)
    if "," in text:
        example = 'connect("a:7402", "b:7402") or Settings(masters=["a:7402", "b:7402"])'
        raise ValueError(f"a master's address has a comma: want one string for each master, as in {example}")
    url = urlsplit(text if "://" in text else f"{'https' if secure else 'http'}://{text}")
    if url.scheme not in ("http", "https") or not url.hostname or not _PATH.fullmatch(url.path):
        raise ValueError(f"master {text!r}: want host:port or a URL")
    tls = url.scheme == "https"
    try:
        port = url.port
    except ValueError:
        port = 0
    if port == 0:
        raise ValueError(f"master {text!r}: want a port from 1 to 65535")
    if port is None:
        if "://" not in text:
            raise ValueError(f"master {text!r}: the port is missing")
        port = 443 if tls else 80
    return Address(url.hostname, port, tls, url.path.rstrip("/"))
