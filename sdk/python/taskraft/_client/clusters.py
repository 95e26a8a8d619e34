"""The file that says in which cluster a queue is."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._core.textfile import decode_text
from .._tasks.call import CALLBACKS
from .._transport.settings import Settings

if TYPE_CHECKING:
    from .._tasks.call import Call, Options

_ADDRESSES = ("masters", "http")
_FILES = ("token_file", "cluster_key_file", "ca_file", "cert_file")


class Clusters:
    """Clusters by their names, and the queues that they have.

    All SDKs read the file by the same rules; sdk/testdata/clustermap.json has the cases.
    """

    def __init__(self, settings: dict[str, Settings], queues: dict[str, list[str]]) -> None:
        self.settings = settings
        self._queues = queues

    @classmethod
    def read(cls, file: str) -> Clusters:
        """Reads a file. A ValueError names it, the key and what is wrong."""
        text = decode_text(Path(file).read_bytes(), file)
        try:
            return _parse(text, Path(file).parent)
        except ValueError as e:
            raise ValueError(f"{file}: {e}") from None

    def places(self, queue: str) -> list[str]:
        """Returns the clusters on which workers serve a queue. Submits go to the first."""
        queue = queue or "default"
        patterns = [queue, *(f"{queue[:n]}*" for n in range(len(queue), 0, -1)), "*"]
        return next(self._queues[p] for p in patterns if p in self._queues)

    def home(self, calls: Sequence[Call[Any]], following: Sequence[Call[Any]] = ()) -> str:
        """Returns the cluster for calls that are submitted together, with what follows them."""
        queues = [_queue(c.options) for c in calls or following]
        home = self.places(queues[0] if queues else "")[0]
        for i, call in enumerate(calls):
            at = self.places(_queue(call.options))[0]
            if at != home:
                text = "what is submitted together is in one cluster"
                raise ValueError(f"call {i}, queue {queues[i]}: {text}, {home}, and not in {at}")
            for parent in call.options.get("after", ()):
                at = getattr(parent, "cluster", home)
                if at != home:
                    text = f"{parent!r} is in cluster {at}"
                    raise ValueError(f"{text}, and what waits for it in {home}")
            options: Mapping[str, Any] = call.options
            for later in (one for name in CALLBACKS for one in options.get(name) or ()):
                self.check_following(home, _queue(later.options))
        for call in following:
            self.check_following(home, _queue(call.options))
        return home

    def check_following(self, home: str, queue: str) -> None:
        """Refuses a queue for tasks that the masters of a cluster submit themselves."""
        at = self.places(queue)
        if home not in at:
            what = f"queue {queue or 'default'} is in cluster {at[0]}"
            raise ValueError(f"{what}, and what follows a task stays in its cluster, {home}")


def _queue(options: Options) -> str:
    return options.get("queue") or "default"


def _parse(text: str, directory: Path) -> Clusters:
    try:
        top = json.loads(text)
    except ValueError as e:
        raise ValueError(f"is no JSON: {e}") from None
    if not isinstance(top, dict):
        raise ValueError("want an object with clusters and queues")
    _check_keys("", top, ("clusters", "queues"))
    clusters = _object(top, "clusters")
    settings = {name: _settings(name, clusters[name], directory) for name in sorted(clusters)}
    queues = _object(top, "queues")
    found = {pattern: _places(pattern, queues[pattern], clusters) for pattern in sorted(queues)}
    if "*" not in found:
        raise ValueError("queues.*: missing: it names the cluster of all other queues")
    for name, cluster in settings.items():
        if not cluster.masters:
            text = "missing: this program needs the masters' HTTP addresses"
            raise ValueError(f"clusters.{name}.http: {text}")
    return Clusters(settings, found)


def _settings(name: str, fields: Any, directory: Path) -> Settings:
    at = f"clusters.{name}"
    if not isinstance(fields, dict):
        raise ValueError(f"{at}: want an object with masters or http")
    _check_keys(f"{at}.", fields, (*_ADDRESSES, *_FILES))
    for key in _ADDRESSES:
        if fields.get(key) is not None and not _texts(fields[key]):
            raise ValueError(f"{at}.{key}: want a list of addresses")
    files = {}
    for key in _FILES:
        file = fields.get(key)
        if file is not None and (not isinstance(file, str) or not file):
            raise ValueError(f"{at}.{key}: want the name of a file")
        files[key] = str(directory / file) if file else ""
    if files["token_file"] and (files["cluster_key_file"] or files["cert_file"]):
        raise ValueError(f"{at}: has a token file and a key or certificate: want one of them")
    del files["cluster_key_file"]  # for programs that speak gRPC
    return Settings(tuple(fields.get("http") or ()), **files)


def _places(pattern: str, value: Any, clusters: Mapping[str, Any]) -> list[str]:
    at = f"queues.{pattern}"
    if "*" in pattern.removesuffix("*"):
        raise ValueError(f"{at}: want a queue, or the begin of its name and one *")
    places = _texts([value] if isinstance(value, str) else value)
    if not places:
        raise ValueError(f"{at}: want a cluster, or a list of clusters")
    for i, name in enumerate(places):
        if name not in clusters:
            raise ValueError(f"{at}: there is no cluster {name}")
        if name in places[:i]:
            raise ValueError(f"{at}: names cluster {name} twice")
    return places


def _check_keys(at: str, fields: Mapping[str, Any], known: Sequence[str]) -> None:
    for key in sorted(fields):
        if key not in known:
            raise ValueError(f"{at}{key}: there is no such key: want {', '.join(known)}")


def _object(top: Mapping[str, Any], key: str) -> dict[str, Any]:
    found = top.get(key)
    if not isinstance(found, dict) or not found:
        raise ValueError(f"{key}: want an object with at least one name")
    if "" in found:
        raise ValueError(f"{key}: a name is empty")
    return found


def _texts(value: Any) -> list[str]:
    """Returns a list of texts; none if it has anything else."""
    good = isinstance(value, list) and all(isinstance(v, str) and v for v in value)
    return list(value) if good else []
