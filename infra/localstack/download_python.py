"""Installs Python from conda-forge, with the conda client py-rattler: `download_python.py VERSION FOLDER`."""

import asyncio
import sys

import rattler


async def main(version: str, folder: str) -> None:
    records = await rattler.solve(["conda-forge"], [f"python {version}.*"], virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install(records, folder, show_progress=False)


asyncio.run(main(*sys.argv[1:]))
