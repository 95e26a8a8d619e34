"""Addresses of masters, and tokens."""

import base64
from pathlib import Path

import pytest

from taskraft import Settings
from taskraft._transport.token import PREFIX, crc32c, pin_of_token, pin_text, read_token

# The bytes 0 to 31 with their checksum, as the masters write them.
TOKEN = PREFIX + "aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypunxlzjy"


def test_token() -> None:
    assert pin_of_token(TOKEN) == bytes(range(16, 32))
    assert pin_text(bytes(range(16))) == base64.b32encode(bytes(range(16))).decode().lower()[:26]
    assert crc32c(b"123456789") == 0xE3069283
    for damaged in (TOKEN[:-1], TOKEN[:-1] + "a", TOKEN.replace("aaaq", "aaba"), TOKEN + "!"):
        with pytest.raises(ValueError, match="damaged"):
            pin_of_token(damaged)
    with pytest.raises(ValueError, match="begins with"):
        pin_of_token("tkkey1_" + TOKEN[7:])


def test_addresses() -> None:
    def read(*masters: str, token: str = "") -> list[str]:
        return [str(a) for a in Settings(masters, token=token).addresses()]

    assert read("a:1", "http://b:2/", "https://c", "[::1]:3") == [
        "http://a:1",
        "http://b:2",
        "https://c:443",
        "http://[::1]:3",
    ]
    assert read("https://a/tasks/") == ["https://a:443/tasks"]
    assert read("a:1", token="t") == ["https://a:1"]
    for bad in ("a", "a:0", "a:99999", "ftp://a:1", "http://a:1/?v=1", "http://me:secret@a:1", ""):
        with pytest.raises(ValueError) as refused:
            read(bad)
        assert "secret" not in str(refused.value)
    with pytest.raises(ValueError, match="one string for each master"):
        read("a:1,b:2")
    with pytest.raises(ValueError, match="for https"):
        read("http://a:1", token="t")


@pytest.mark.parametrize(
    "address",
    [
        "http://u:SEC/RET@host",
        "http://u:1/SECRET@host",
        "http://SEC?RET@host",
        "http://u:SEC#RET@host",
        "http://u:[SECRET]@host",
        "http://u:SEC,RET@host",
        "ftp://u:SECRET@host",
        "u:SECRET@host",
        "ftp://host/?key=SECRET",
    ],
)
def test_no_error_shows_the_secrets_of_an_address(address: str) -> None:
    for masters in (address, [address]):
        with pytest.raises(ValueError, match="more than a host, a port and a path") as refused:
            Settings(masters).addresses()
        assert "sec" not in str(refused.value).lower()


def test_environment(tmp_path: Path) -> None:
    env = {"TASKRAFT_HTTP": "a:1, b:2", "TASKRAFT_TOKEN": f" {TOKEN}\n"}
    found = Settings.from_environment(env)
    assert found == Settings(("a:1", "b:2"), token=TOKEN)
    assert TOKEN not in repr(found)
    assert Settings.from_environment({}).addresses()[2].port == 7422
    for bad, why in (
        ({"TASKRAFT_TOKEN": ""}, "TASKRAFT_TOKEN: set but empty"),
        ({"TASKRAFT_MASTERS": "a:7400"}, "TASKRAFT_HTTP is missing"),
        ({"TASKRAFT_TOKEN": TOKEN, "TASKRAFT_TOKEN_FILE": "a"}, "want one of them"),
        ({"TASKRAFT_TOKEN": "tkkey1_a"}, "cluster key"),
        ({"TASKRAFT_TOKEN": f"TASKRAFT_TOKEN={TOKEN}"}, "begins with"),
    ):
        with pytest.raises(ValueError, match=why):
            Settings.from_environment(bad).with_token()


def test_token_file(tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.touch(mode=0o600)
    settings = Settings.from_environment({"TASKRAFT_TOKEN_FILE": str(file)})
    assert settings.addresses()[0].tls
    for text, why in (
        ("", "no token"),
        ("\n# ours\n", "no token"),
        (f"{TOKEN}\n{TOKEN}", "more than one line"),
        (TOKEN[:-1], "damaged"),
        ("t\u00f6k", "damaged"),
    ):
        file.write_text(text)
        with pytest.raises(ValueError, match=f"{file}.*{why}"):
            settings.with_token()
    file.write_text(f"# ours\n\n  {TOKEN} \n")
    assert settings.with_token().token == TOKEN
    file.chmod(0o644)
    with pytest.raises(ValueError, match="chmod 600"):
        settings.with_token()


def test_an_empty_ca_file_is_unset():
    assert Settings.from_environment({"TASKRAFT_CA_FILE": ""}) == Settings.from_environment({})
