"""A client of the Kubernetes API with the administrator's certificate."""

import json
import ssl
import urllib.request
from typing import Any

Object = dict[str, Any]


class Api:
    def __init__(self, url: str) -> None:
        context = ssl.create_default_context(cafile="pki/ca.crt")
        context.load_cert_chain("pki/admin.crt", "pki/admin.key")
        self.url = url
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )

    def request(self, path: str, created: Object | None = None) -> Object:
        """Reads an object, or creates one."""
        body = json.dumps(created).encode() if created else None
        request = urllib.request.Request(self.url + path, body, {"Content-Type": "application/json"})
        with self.opener.open(request, timeout=20) as response:
            return dict(json.load(response))

    def items(self, path: str) -> list[Object]:
        return list(self.request(path)["items"])
