"""Files that Java's clients use work unchanged: their syntax is compared with Java's, and `keytool` makes their stores."""

import pathlib
import random
import re
import shlex
import ssl
import subprocess

import clusters
from gateway import Gateway
from harness.servers import Cluster
from logins import WRONG, check

HERE = pathlib.Path(__file__).resolve().parent
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
STORE_PASSWORD, KEY_PASSWORD = clusters.PASSWORD, f"key-{clusters.PASSWORD}"


def random_file(choices: random.Random, address: str) -> bytes:
    def secret() -> str:
        text = "x" + "".join(choices.choices("ab1 \t\\\"'=:;#!/*$üé€😀", k=8))
        quote = choices.choice("\"'")
        return (
            quote
            + "".join(f"\\{char}" if char in (quote, "\\") else choices.choice([char, f"\\{ord(char):03o}"][: 1 + (char < "Ā")]) for char in text)
            + quote
        )

    def escaped(char: str) -> str:
        units = char.encode("utf-16-be").hex()
        ways = ["".join(f"\\u{units[at : at + 4]}" for at in range(0, len(units), 4))]
        if char < "Ā":
            ways += [f"\\{char}" if char in "\\ \t" else char] * 5 + [f"\\{char}"] * (char in "=:#!")
        return choices.choice([""] * 9 + [f"\\{end} \t"]) + choices.choice(ways)

    end = choices.choice(["\n", "\r\n", "\r"])
    entries = {"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "linger.ms": "5"}
    entries["sasl.jaas.config"] = f"{MODULE} required /* ; */ username={secret()}\n// '\npassword = {secret()};"
    lines = ["# é \\", "! \\u", " ", "sasl.mechanism=GSSAPI"]
    lines += [
        name + choices.choice(["=", ":", " ", " = ", "\t: "]) + "".join("\\n" if char == "\n" else escaped(char) for char in value)
        for name, value in entries.items()
    ]
    return end.join(lines).encode("latin-1")


def syntax(new: Cluster, gateway: Gateway, count: int) -> None:
    files = [new.folder / f"java-{seed}.properties" for seed in range(count)]
    for seed, file in enumerate(files):
        file.write_bytes(random_file(random.Random(seed), gateway.address))
    java = ["java", *clusters.JAVA, "-cp", f"{clusters.JARS}/4.3/*", f"{HERE}/Credentials.java", *map(str, files)]
    for file, expected in zip(files, subprocess.run(java, check=True, stdout=subprocess.PIPE, text=True).stdout.split(), strict=True):
        gateway.accepts = bytes.fromhex(expected).__eq__
        output = new.carnax("mirror", "check", file.stem, "--topics", "logins")
        assert "linger.ms" in output and "line 4: sasl.mechanism is ignored" in output, output
    gateway.accepts = lambda _: True


def make_stores(folder: pathlib.Path, short: bool) -> None:
    """The client's certificate has an intermediate authority, which the broker does not know."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    leaf, keytool = "-addext basicConstraints=CA:FALSE", "keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt"
    trust = f"-importcert -file ca.pem -storepass {STORE_PASSWORD} -keystore"
    convert = (
        f"-importkeystore -srckeystore openssl.p12 -srcalias client -srcstorepass {STORE_PASSWORD} -deststorepass {STORE_PASSWORD} -destkeystore"
    )
    commands = [
        f"{new} -subj /CN=ca -keyout ca.key -out ca.pem",
        f"{new} -subj /CN=middle -keyout middle.key -out middle.pem -CA ca.pem -CAkey ca.key",
        f"{new} -subj /CN=broker -keyout broker.pem -out broker.pem -CA ca.pem -CAkey ca.key {leaf} -addext subjectAltName=IP:127.0.0.1",
        f"{new} -subj /CN=other -keyout other.pem -out other.pem -CA ca.pem -CAkey ca.key {leaf} -addext subjectAltName=DNS:other.test",
        f"{new} -subj /CN=client -keyout client.key -out client.pem -CA middle.pem -CAkey middle.key {leaf}",
        f"openssl pkcs8 -topk8 -in client.key -out encrypted.key -passout pass:{KEY_PASSWORD}",
        f"openssl pkcs12 -export -name client -inkey client.key -in client.pem -certfile middle.pem -out openssl.p12 -passout pass:{STORE_PASSWORD}",
        f"openssl pkcs12 -export -inkey client.key -in client.pem -certfile middle.pem -out open.p12 -certpbe NONE -passout pass:{KEY_PASSWORD}",
        f"{keytool} {trust} trust.jks -storetype JKS",
        f"{keytool} {trust} trust.p12",
        f"{keytool} {convert} keys.jks -deststoretype JKS -destkeypass {KEY_PASSWORD}",
        f"{keytool} {convert} keys.p12",
        # The algorithms of Java 8.
        f"{keytool} -J-Dkeystore.pkcs12.legacy {convert} legacy.p12",
    ]
    if not short:
        commands += [f"{keytool} {convert} two.p12", f"{keytool} -genkeypair -keyalg RSA -dname CN=two -storepass {STORE_PASSWORD} -keystore two.p12"]
    for command in commands:
        subprocess.run(shlex.split(command), cwd=folder, check=True, capture_output=True)


def serve(gateway: Gateway, folder: pathlib.Path, certificate: str) -> None:
    gateway.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    gateway.tls.load_cert_chain(folder / certificate)
    gateway.tls.load_verify_locations(folder / "ca.pem")
    gateway.tls.verify_mode = ssl.CERT_REQUIRED


def damaged_stores(new: Cluster, settings: clusters.Settings, count: int) -> None:
    """Without the password of the store, no checksum stops the reader. A change in an unused field can leave a store valid."""
    clusters.describe(new, "template", settings | {"ssl.keystore.password": "", "ssl.keystore.location": "damaged"})
    template = (new.folder / "template.properties").read_text()
    for store in ["keys.jks", "open.p12"]:
        whole = (new.folder / store).read_bytes()
        for seed in range(count):
            choices, is_cut = random.Random(seed), seed % 3 == 0
            at = choices.randrange(4, len(whole))
            changed = bytes([whole[at] ^ choices.choice([1, 2, 0x80, 0xFF])])
            (new.folder / "damaged").write_bytes(whole[:at] if is_cut else whole[:at] + changed + whole[at + 1 :])
            name = f"damaged-{store[:4]}-{seed}"
            (new.folder / f"{name}.properties").write_text(template)
            code, output = clusters.attempt(new, "mirror", "check", name, "--topics", "logins")
            assert code in (0, 1) and "panicked" not in output and (not is_cut or "invalid content" in output), (name, output)


def stores(new: Cluster, gateway: Gateway, short: bool) -> None:
    def inline(*files: str) -> str:
        return "".join((new.folder / file).read_text() for file in files).strip().replace("\n", " \\\n  ")

    make_stores(new.folder, short)
    serve(gateway, new.folder, "broker.pem")
    start: clusters.Settings = {"bootstrap.servers": gateway.address, "security.protocol": "SSL"}
    passwords = {"ssl.truststore.password": STORE_PASSWORD, "ssl.keystore.password": STORE_PASSWORD}
    jks = start | passwords | {"ssl.truststore.location": "trust.jks", "ssl.keystore.location": "keys.jks", "ssl.key.password": KEY_PASSWORD}
    p12 = start | passwords | {"ssl.truststore.location": "trust.p12", "ssl.keystore.location": "keys.p12", "ssl.keystore.type": "PKCS12"}
    pem = start | {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": inline("ca.pem"), "ssl.key.password": KEY_PASSWORD}
    pem |= {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.key": inline("encrypted.key"),
        "ssl.keystore.certificate.chain": inline("client.pem", "middle.pem"),
    }
    check(new, jks)
    check(new, jks | {"ssl.truststore.password": None})
    check(new, pem)
    for name in ["keys", "legacy", "openssl"]:
        check(new, p12 | {"ssl.keystore.location": f"{name}.p12"})
    for settings in [jks, p12]:
        check(new, settings | {"ssl.truststore.password": WRONG}, "ssl.truststore.location: wrong or missing password of the store")
    for settings in [jks, p12, pem]:
        check(new, settings | {"ssl.key.password": WRONG}, "wrong or missing password of the key")
    check(new, p12 | {"ssl.truststore.password": None}, "password of the store")
    check(new, jks | {"ssl.keystore.location": "trust.jks"}, "expected one private key, found 0")
    check(new, p12 | {"ssl.truststore.location": "keys.p12"}, "UnknownIssuer")
    if not short:
        check(new, p12 | {"ssl.keystore.location": "two.p12"}, "expected one private key, found 2")
    damaged_stores(new, jks, 6 if short else 150)

    check(new, jks | {"ssl.enabled.protocols": "TLSv1.2,TLSv1.1", "ssl.cipher.suites": "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"})
    assert gateway.negotiated == ("TLSv1.2", "ECDHE-ECDSA-AES128-GCM-SHA256"), gateway.negotiated
    serve(gateway, new.folder, "other.pem")
    check(new, jks, "alternative names")
    any_host = jks | {"ssl.endpoint.identification.algorithm": ""}
    assert re.search("warning.*turns the check of host names off", check(new, any_host))
    check(new, any_host | {"ssl.truststore.location": "client.pem"}, "UnknownIssuer")
    gateway.tls = None
