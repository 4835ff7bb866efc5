"""What add-ons do on EKS: this enforces NetworkPolicies and provisions volumes.

usage: main.py API_SERVER SERVICE_CIDR

It runs in the folder of the cluster, where it serves the script `policies` on a socket.
"""

import json
import subprocess
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import UnixStreamServer

from api import Api
from firewall import Firewall
from volumes import provision

api = Api(sys.argv[1])
firewall = Firewall(api, sys.argv[2])


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        """The operation ADD of a chained CNI plugin."""
        pod = dict(argument.split("=") for argument in self.headers["Cni-Args"].split(";"))
        result = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["prevResult"]
        firewall.admit(pod["K8S_POD_NAMESPACE"], pod["K8S_POD_NAME"], result["ips"][0]["address"].split("/")[0])
        self.respond(json.dumps(result))

    def do_GET(self) -> None:
        self.respond("".join(f"{line}\n" for line in firewall.take_denied()))

    def respond(self, text: str) -> None:
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(text.encode())


class Server(UnixStreamServer):
    request_queue_size = 256
    timeout = 1

    def handle_timeout(self) -> None:
        try:
            firewall.enforce()
            provision(api, Path("volumes").absolute())
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"retrying after {error}", file=sys.stderr)  # tests stop nodes and the API server


with Server("addons.sock", Handler) as server:
    while True:
        server.handle_request()
