"""An MkDocs hook that adds the TypeScript SDK's API reference, which TypeDoc builds, to the website."""

import subprocess
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig

ROOT = Path(__file__).resolve().parents[2]


def on_post_build(config: MkDocsConfig) -> None:
    """Runs TypeDoc, and fails the build on its warnings."""
    typedoc = ROOT / ".tools/typedoc/node_modules/.bin/typedoc"
    subprocess.run([typedoc, "--options", ROOT / "tools/docs/typedoc.json", "--out", Path(config.site_dir, "typescript")], check=True)
