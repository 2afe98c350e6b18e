#!/usr/bin/env python3
"""Checks where the AWS variables and files lead a program, and how it signs. Needs root.

    tests/s3/settings.py target/debug/etcd-tui
    tests/s3/settings.py --aws PATH/TO/aws        # checks the expectations of LIKE_AWS

Invariant: it runs in a network namespace without a route out. Its proxy answers for every host, and forwards nothing.
"""

import http.server
import os
import re
import ssl
import subprocess
import sys
import tempfile
import threading
import urllib.parse
from pathlib import Path

KEYS = "aws_access_key_id = file\naws_secret_access_key = HUNTER2\n"
DEFAULT = "[default]\nregion = eu-west-1\n"
URL = "endpoint_url = http://own.test\n"
WRONG = "endpoint_url = http://wrong.test\n"
SERVICES = "services = own\n[services own]\n"
OTHER = "[profile other]\nregion = eu-west-1\n" + URL
VIRTUAL = "s3 =\n  addressing_style = virtual\n"
ACCELERATED = "s3 =\n  use_accelerate_endpoint = true\n"
PROCESS = "credential_process = sh -c 'true ; cat \"$0\"' issued\\ keys\n"
ROLE = "role_arn = arn:aws:iam::123456789012:role/backup\nsource_profile = source\n[profile source]\n"
NO_KEYS = {"AWS_ACCESS_KEY_ID": None, "AWS_SECRET_ACCESS_KEY": None}
IN_VARIABLES = {"AWS_ENDPOINT_URL": "http://own.test", "AWS_DEFAULT_REGION": "eu-west-1"}
OWN = "own.test/backups eu-west-1 "
AMAZON = "backups.s3.eu-west-1.amazonaws.com"

# A case has the file `config`, variables, and the requests: their place, region and key, or only Amazon's host.
# `credentials` and `bucket` stand among the variables. After "!" comes a part of the refusal, and nothing may be sent.
LIKE_AWS = [
    (DEFAULT + URL, {}, OWN + "variable"),
    (DEFAULT + URL + KEYS, NO_KEYS, OWN + "file"),
    (DEFAULT + WRONG + SERVICES + "s3 =\n  " + URL, {}, OWN + "variable"),
    (DEFAULT + URL + SERVICES + "sqs =\n  " + WRONG, {}, OWN + "variable"),
    (DEFAULT + SERVICES + "s3 =\n  " + WRONG, IN_VARIABLES, OWN + "variable"),
    (DEFAULT, {"AWS_ENDPOINT_URL_S3": "http://own.test", "AWS_ENDPOINT_URL": "http://wrong.test"}, OWN + "variable"),
    (DEFAULT + URL, {"AWS_ENDPOINT_URL": "", "AWS_DEFAULT_REGION": "home"}, "own.test/backups home variable"),
    (DEFAULT + WRONG, {"credentials": "[default]\n" + URL}, OWN + "variable"),
    (DEFAULT + WRONG + OTHER, {"AWS_PROFILE": "other"}, OWN + "variable"),
    (DEFAULT + WRONG + OTHER + KEYS, NO_KEYS | {"AWS_DEFAULT_PROFILE": "other"}, OWN + "file"),
    (OTHER.replace("other", '"my own"') + KEYS, NO_KEYS | {"AWS_PROFILE": "my own"}, OWN + "file"),
    ("[profile default]\n" + WRONG + DEFAULT + URL, {}, OWN + "variable"),
    ("[DEFAULT]\n" + URL + DEFAULT, {}, OWN + "variable"),
    ((DEFAULT + URL + KEYS).replace("\n", "\r\n  ").replace(" =", ":"), NO_KEYS, OWN + "file"),
    (DEFAULT + URL, {"AWS_CONFIG_FILE": "${HOME}/$PLACE/config", "PLACE": ".aws"}, OWN + "variable"),
    (DEFAULT + URL + PROCESS, NO_KEYS, OWN + "process"),
    (DEFAULT + URL, NO_KEYS | {"credentials": "[default]\n" + PROCESS}, OWN + "process"),
    (DEFAULT + ROLE + PROCESS, NO_KEYS | {"AWS_ENDPOINT_URL_S3": "http://own.test"}, "sts.eu-west-1.amazonaws.com"),
    (DEFAULT + "endpoint_url = https://own.test\nca_bundle = own.crt\n", {}, OWN + "variable"),
    (DEFAULT + URL + "ca_bundle = absent\nuse_fips_endpoint = true\n", {}, OWN + "variable"),
    (DEFAULT + "endpoint_url = http://own.test/s3\n", {}, "own.test/s3/backups eu-west-1 variable"),
    (DEFAULT + URL + VIRTUAL, {}, "backups.own.test eu-west-1 variable"),
    (DEFAULT + "endpoint_url = http://127.0.0.1\n" + VIRTUAL, {}, "127.0.0.1/backups eu-west-1 variable"),
    (DEFAULT + OTHER, {}, AMAZON),
    (DEFAULT + SERVICES + "sqs =\n  " + WRONG, {}, AMAZON),
    (DEFAULT + URL, {"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "True"}, AMAZON),
    (DEFAULT + "s3 =\n  addressing_style = path\n", {}, "s3.eu-west-1.amazonaws.com"),
    (DEFAULT, {"bucket": "Old_Name"}, "s3.eu-west-1.amazonaws.com"),
    (DEFAULT + VIRTUAL, {"bucket": "our.backups"}, "s3.eu-west-1.amazonaws.com"),
    (DEFAULT + "use_dualstack_endpoint = true\n", {"AWS_USE_FIPS_ENDPOINT": "true"}, AMAZON.replace("s3", "s3-fips.dualstack")),
    (DEFAULT + ACCELERATED + "  use_dualstack_endpoint = true\n", {}, "backups.s3-accelerate.dualstack.amazonaws.com"),
    ("", {"AWS_DEFAULT_REGION": "fips-us-gov-west-1"}, "backups.s3-fips.us-gov-west-1.amazonaws.com"),
    ("", {"AWS_DEFAULT_REGION": "eusc-de-east-1"}, "backups.s3.eusc-de-east-1.amazonaws.eu"),
    ("", {"AWS_DEFAULT_REGION": "wrong.test/"}, "!the region"),
    (DEFAULT + ACCELERATED, {"AWS_USE_FIPS_ENDPOINT": "true"}, "!FIPS"),
    (DEFAULT + URL, {"AWS_PROFILE": "typo"}, "![profile typo]"),
    (DEFAULT + "services =\n", {}, "!missing or empty"),
    (DEFAULT + "services = typo\n", {}, "![services typo]"),
    (DEFAULT + SERVICES + "s3 =\n" + URL, {}, "![services own]"),
    (DEFAULT + SERVICES + "s3 = http://own.test\n", {}, "![services own]"),
    (DEFAULT + "endpoint_url = own.test:9000\n", {}, "!endpoint_url in [profile default]"),
    (DEFAULT + 'endpoint_url = "http://own.test"\n', {}, "!must be a URL"),
    (DEFAULT, {"AWS_ENDPOINT_URL_S3": "own.test"}, "!AWS_ENDPOINT_URL_S3"),
    (DEFAULT + "  " + URL, {}, "!not understood"),
    (DEFAULT + "HUNTER2\n" + URL, {}, "!line 3"),
    (DEFAULT + URL + "s3 =\n  addressing_style = host\n", {}, "!addressing_style"),
    (DEFAULT + URL + "credential_process = echo 'HUNTER2\n", NO_KEYS, "!quotes"),
]
UNLIKE_AWS = [
    # The aws command addresses Amazon.
    (DEFAULT + "s3 =\n  " + URL, {}, "!not understood"),
    (DEFAULT + "output = json\n  " + URL, {}, "!not understood"),
    (DEFAULT + "endpoint-url = http://own.test\n", {}, "!not understood"),
    (DEFAULT + "endpoint_url http://own.test\n", {}, "!not understood"),
    (DEFAULT + SERVICES + URL, {}, "![services own]"),
    ("[Default]\n" + URL, {}, "![Default]"),
    ("[other]\n" + URL, {"AWS_PROFILE": "other", "credentials": "[other]\n" + KEYS}, "![other]"),
    (DEFAULT, {"AWS_S3_ENDPOINT": "http://own.test"}, "!AWS_S3_ENDPOINT"),
    # The aws command sends these to the private service.
    (DEFAULT + URL + ROLE + KEYS, NO_KEYS, "!only be assumed at Amazon"),
    (DEFAULT + URL + KEYS.replace("file", ""), NO_KEYS, "!needs both"),
    # Scripts of earlier releases rely on these.
    (DEFAULT + "ignore_configured_endpoint_urls = true\n", IN_VARIABLES, OWN + "variable"),
    (DEFAULT + VIRTUAL, IN_VARIABLES, OWN + "variable"),
    (DEFAULT + KEYS, IN_VARIABLES | NO_KEYS | {"credentials": "broken"}, OWN + "file"),
    (DEFAULT + "ca_bundle = absent\n", {"AWS_ENDPOINT_URL": "https://public.example"}, "public.example"),
    ("broken", {"AWS_ACCESS_KEY_ID": "AKIAOURS", "AWS_REGION": "eu-west-1", "AWS_PROFILE": "typo"}, AMAZON),
    ("broken", IN_VARIABLES | {"AWS_PROFILE": "typo"}, OWN + "variable"),
    (DEFAULT, {"AWS_ENDPOINT": "http://own.test", "AWS_S3_FORCE_PATH_STYLE": "false"}, "backups.own.test eu-west-1 variable"),
    ((DEFAULT + URL + KEYS).replace("\n", " # it's ours\n"), NO_KEYS, OWN + "file"),
    # Version 1 of the aws command has another precedence.
    (OTHER, {"AWS_PROFILE": "other", "AWS_DEFAULT_PROFILE": "typo"}, OWN + "variable"),
    (DEFAULT + URL, {"AWS_REGION": "home", "AWS_DEFAULT_REGION": "wrong"}, "own.test/backups home variable"),
]

requests = []


class Mock(http.server.BaseHTTPRequestHandler):
    """The proxy, and S3 behind it."""

    def do_CONNECT(self):
        host, port = self.path.rsplit(":", 1)
        if not host.endswith(".test"):
            requests.append(host)
            self.send_error(403)
            return
        self.send_response(200)
        self.end_headers()
        tunnel = self.connection
        if port == "443":
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain("own.crt", "own.key")
            tunnel = tls.wrap_socket(tunnel, server_side=True)
        Mock(tunnel, self.client_address, self.server)

    def do_GET(self):
        signature = urllib.parse.unquote(self.path) + self.headers.get("authorization", "")
        key, region = re.search(r"Credential=([^/]*)/\d+/([^/]*)", signature).groups()
        path = urllib.parse.urlsplit(self.path).path.split("/prod")[0].rstrip("/")
        requests.append(f"{self.headers['host']}{path} {region} {key}")
        self.send_error(403)

    def log_message(self, *_):
        pass


def passes(command, is_aws, config, variables, expected):
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": os.getcwd(),
        "HTTP_PROXY": "http://127.0.0.1:80",
        "HTTPS_PROXY": "http://127.0.0.1:80",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_MAX_ATTEMPTS": "1",
        "AWS_ACCESS_KEY_ID": "variable",
        "AWS_SECRET_ACCESS_KEY": "HUNTER2",
    } | variables
    Path(".aws/config").write_text(config)
    Path(".aws/credentials").write_text(environment.pop("credentials", ""))
    place = f"s3://{environment.pop('bucket', 'backups')}/prod"
    environment = {name: value for name, value in environment.items() if value is not None}
    requests.clear()
    done = subprocess.run([*command, place], env=environment, capture_output=True, text=True, check=False)
    if expected.startswith("!"):
        is_right = not requests and done.returncode != 0 and (is_aws or expected[1:] in done.stderr)
    else:
        is_right = set(requests) == {expected}
    if is_right and "HUNTER2" not in done.stderr:
        return True
    print(f"{config!r} with {variables}\n  expected {expected}, got {requests}: {done.stderr.strip()}")
    return False


def main():
    if sys.argv[1] != "--inside":
        os.execvp("unshare", ["unshare", "--net", sys.executable, __file__, "--inside", *sys.argv[1:]])
    is_aws = "--aws" in sys.argv
    command = [os.path.abspath(sys.argv[-1]), *(["s3", "ls"] if is_aws else ["snapshot", "status"])]
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", 80), Mock).serve_forever, daemon=True).start()
    with tempfile.TemporaryDirectory() as home:
        os.chdir(home)
        os.mkdir(".aws")
        Path("issued keys").write_text('{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "s"}')
        certify = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own.key -out own.crt"
            " -subj /CN=own.test -addext subjectAltName=DNS:own.test -addext basicConstraints=CA:FALSE"
        )
        subprocess.run(certify.split(), check=True, capture_output=True)
        results = [passes(command, is_aws, *case) for case in LIKE_AWS + ([] if is_aws else UNLIKE_AWS)]
    if not all(results):
        sys.exit(f"{results.count(False)} of {len(results)} cases have failed")


if __name__ == "__main__":
    main()
