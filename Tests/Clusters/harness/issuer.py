"""Somebody else's identity provider, such as a CI system: keys from the `openssl` command, and JWTs signed by them."""
import base64
import json
import subprocess
import time

from . import sandbox

CURVES = {"ES256": ("P-256", 32), "ES384": ("P-384", 48), "ES512": ("P-521", 66)}


def openssl(*words, given=None):
    return subprocess.run(["openssl", *words], input=given, capture_output=True, check=True).stdout


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Key:
    """`algorithm` is a value of a JWT's `alg`, and `name` its `kid`."""

    def __init__(self, algorithm, name=None):
        self.algorithm, self.name = algorithm, name or algorithm
        self.file = f"{sandbox.HOME}/issuer-{self.name}.pem"
        kind = ["ED25519"] if algorithm == "EdDSA" else ["RSA"]
        if algorithm in CURVES:
            kind = ["EC", "-pkeyopt", f"ec_paramgen_curve:{CURVES[algorithm][0]}"]
        openssl("genpkey", "-out", self.file, "-algorithm", *kind)
        self.pem = openssl("pkey", "-in", self.file, "-pubout").decode()

    @property
    def jwk(self):
        public = openssl("pkey", "-in", self.file, "-pubout", "-outform", "DER")
        if self.algorithm == "EdDSA":
            return {"kid": self.name, "kty": "OKP", "crv": "Ed25519", "x": encoded(public[-32:])}
        if self.algorithm in CURVES:
            curve, size = CURVES[self.algorithm]
            x, y = encoded(public[-2 * size:-size]), encoded(public[-size:])
            return {"kid": self.name, "kty": "EC", "crv": curve, "x": x, "y": y}
        modulus = openssl("rsa", "-in", self.file, "-noout", "-modulus").decode().partition("=")[2]
        return {"kid": self.name, "kty": "RSA", "n": encoded(bytes.fromhex(modulus)), "e": "AQAB"}

    def sign(self, **claims):
        """A JWT issued now. A claim that is None is left out."""
        claims = {name: value for name, value in ({"iat": int(time.time())} | claims).items() if value is not None}
        parts = ({"alg": self.algorithm, "kid": self.name}, claims)
        content = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        return f"{content}.{encoded(self.signature(content.encode()))}"

    def signature(self, content):
        if self.algorithm == "EdDSA":
            with open(self.file + ".in", "wb") as file:
                file.write(content)
            return openssl("pkeyutl", "-sign", "-inkey", self.file, "-rawin", "-in", file.name)
        padding = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:-1"] * (self.algorithm[0] == "P")
        signature = openssl("dgst", f"-sha{self.algorithm[2:]}", "-sign", self.file, *padding, given=content)
        if self.algorithm not in CURVES:
            return signature
        lines = openssl("asn1parse", "-inform", "DER", given=signature).decode().splitlines()[1:]
        return b"".join(int(line.rpartition(":")[2], 16).to_bytes(CURVES[self.algorithm][1], "big") for line in lines)
