"""Certificates for 127.0.0.1."""

import datetime
from ipaddress import IPv4Address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID


def self_signed(folder: Path) -> dict[str, str]:
    """Write certificate and key, and return them as settings of `kld`."""
    private = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "kilolock test")])
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    address = x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1"))])
    made = (
        x509.CertificateBuilder(name, name, private.public_key(), 1, now - day, now + day)
        .add_extension(address, critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .sign(private, hashes.SHA256())
    )
    (folder / "cert.pem").write_bytes(made.public_bytes(serialization.Encoding.PEM))
    (folder / "key.pem").write_bytes(
        private.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    return {"KL_TLS_CERT": str(folder / "cert.pem"), "KL_TLS_KEY": str(folder / "key.pem")}


def issued_by_intermediate(folder: Path) -> tuple[Path, Path]:
    """Write a server's chain with its key, and its issuer, whose own root is in neither file."""
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    keys = [ec.generate_private_key(ec.SECP256R1()) for _ in range(3)]
    names = [x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"level {n}")]) for n in range(3)]
    address = x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1"))])
    issuer, server = (
        x509.CertificateBuilder(
            names[n - 1], names[n], keys[n].public_key(), n, now - day, now + day
        )
        .add_extension(address, critical=False)
        .add_extension(x509.BasicConstraints(ca=n == 1, path_length=None), critical=True)
        .sign(keys[n - 1], hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
        for n in (1, 2)
    )
    private = keys[2].private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (folder / "chain.pem").write_bytes(server + issuer + private)
    (folder / "issuer.pem").write_bytes(issuer)
    return folder / "chain.pem", folder / "issuer.pem"
