"""Goal: the Debian package has a service for each long-running command, and installs, confines and removes all of them alike.

Method: the units are compared with each other, and with the files that dpkg reads. testing/packages/machines.py boots the package.
"""

import re
import unittest
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent
SETTING = re.compile(r"^(\w+)=(.*)$", re.MULTILINE)
UNITS = {path.name: dict(SETTING.findall(path.read_text())) for path in PACKAGE.glob("systemd/*.service")}
WATCHDOG_SETTINGS = ["Environment", "NotifyAccess", "WatchdogSignal", "WatchdogSec"]
OWN_SETTINGS = {"Description", "EnvironmentFile", "ExecStart", "Restart", "RestartSec", "TimeoutStopSec", *WATCHDOG_SETTINGS}


class Units(unittest.TestCase):
    def test_the_follower_restarts_after_a_pause_unless_it_exits_with_0(self) -> None:
        unit = UNITS["carnax-standby.service"]
        self.assertEqual(unit["ExecStart"], "/usr/bin/carnax-metadata-node standby follow $FOLLOW_ARGUMENTS")
        self.assertEqual(unit["Restart"], "on-failure")
        self.assertGreaterEqual(int(unit["RestartSec"]), 10)

    def test_all_services_have_the_same_user_and_restrictions(self) -> None:
        shared = {name: {key: value for key, value in unit.items() if key not in OWN_SETTINGS} for name, unit in UNITS.items()}
        for name, settings in shared.items():
            self.assertEqual(settings, shared["carnax-metadata-node.service"], name)

    def test_servers_start_their_own_watchdog_here_and_on_aws(self) -> None:
        for name, millis in [("carnax-frontend.service", 15_000), ("carnax-metadata-node.service", 60_000)]:
            [on_aws] = PACKAGE.parent.glob(f"modules/*/templates/{name}")
            for unit in [UNITS[name], dict(SETTING.findall(on_aws.read_text()))]:
                self.assertEqual([unit.get(key) for key in WATCHDOG_SETTINGS], [f"CARNAX_WATCHDOG_MS={millis}", "main", "SIGKILL", None])

    def test_each_service_has_a_settings_file_that_upgrades_keep(self) -> None:
        installed = sorted(f"/etc/carnax/{path.name}" for path in PACKAGE.glob("systemd/*.env"))
        self.assertEqual(sorted(unit["EnvironmentFile"] for unit in UNITS.values()), installed)
        self.assertEqual(sorted((PACKAGE / "debian/conffiles").read_text().split()), installed)

    def test_an_installation_starts_no_service_and_a_removal_stops_all(self) -> None:
        self.assertEqual(re.findall(r"systemctl (.*)", (PACKAGE / "debian/postinst").read_text()), ["daemon-reload"])
        [stopped] = re.findall(r"systemctl disable --now (.*)", (PACKAGE / "debian/prerm").read_text())
        self.assertEqual(sorted(stopped.split()), sorted(UNITS))


if __name__ == "__main__":
    unittest.main()
