"""Every text file that the SDK reads accepts the same encodings, and rejects the others with the same message."""

import base64
import json
import os
import re
from pathlib import Path

import pytest

from authority import Authority, token_for
from taskraft import Settings, sealed
from taskraft._client.clusters import Clusters
from taskraft._transport.token import read_token
from taskraft._transport.trust import Trust
from taskraft.testing import exports

TOKEN = token_for(bytes(16))
KEY = {
    "keyId": 1,
    "status": "ENABLED",
    "outputPrefixType": "TINK",
    "keyData": {"typeUrl": sealed._KEY_TYPE, "value": base64.b64encode(sealed._KEY_HEAD + bytes(range(64))).decode()},
}

READERS = {
    "token": read_token,
    "ca": lambda file: Trust(Settings(ca_file=file))._pin,
    "certificate": lambda file: Trust(Settings(cert_file=file))._pin,  # raises if OpenSSL rejects the file
    "keys": lambda file: sealed._read(file)[0],
    "clusters": lambda file: Clusters.read(file).places("mail"),
    "history": lambda file: exports.read(Path(file)),
}


@pytest.fixture(scope="module")
def texts(tmp_path_factory):
    """The content of each kind of file. Each has a letter outside ASCII."""
    authority = Authority(tmp_path_factory.mktemp("textfile") / "ca")
    certificate = authority.file.read_text()
    documents = {
        "keys": {"primaryKeyId": 1, "key": [KEY], "note": "ü"},
        "clusters": {"clusters": {"a": {"http": ["a:1"]}}, "queues": {"*": "a"}},
        "history": {"id": "1", "spec": {"kind": "ü"}},
    }
    documents["clusters"]["clusters"]["a"]["token_file"] = "ü"
    return {
        "token": f"# ü\n{TOKEN}\n",
        "ca": f"ü\n{certificate}",
        "certificate": f"ü\n{certificate}{authority.file.with_name('ca.key').read_text()}",
        **{kind: json.dumps(document, ensure_ascii=False, indent=1) for kind, document in documents.items()},
    }


def save(directory: Path, text: str, encoding: str) -> str:
    file = directory / encoding
    file.touch(mode=0o600)
    file.write_text(text, encoding=encoding, newline="\r\n")
    return os.fspath(file)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("kind", READERS)
def test_a_byte_order_mark_changes_nothing(texts, tmp_path, kind, encoding):
    plain = READERS[kind](save(tmp_path, texts[kind], "utf8"))
    assert READERS[kind](save(tmp_path, "\ufeff" + texts[kind], encoding)) == plain


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("kind", READERS)
def test_other_encodings_are_rejected(texts, tmp_path, kind, encoding):
    file = save(tmp_path, texts[kind], encoding)
    with pytest.raises(ValueError, match=f"^{re.escape(file)} is not UTF-8 text: save it as UTF-8$"):
        READERS[kind](file)
