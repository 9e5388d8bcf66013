"""Usage: writer.py STATEFULSET DIRECTORY

Runs on a node, and writes new keys to pods 0 to 4 until DIRECTORY/stop exists. Prints the key, the
value and the revision of each acknowledged write. DIRECTORY has the file `password`, and with TLS
also tls.crt, tls.key and ca.crt.
"""

import base64
import http.client
import json
import pathlib
import random
import ssl
import sys
import time
import urllib.request
import uuid


def main(name, directory):
    tls = None
    if (directory / 'ca.crt').exists():
        tls = ssl.create_default_context(cafile=directory / 'ca.crt')
        tls.load_cert_chain(directory / 'tls.crt', directory / 'tls.key')

    def call(pod, path, body, headers):
        host = f'{name}-{pod}.{name}-headless.default.svc.cluster.local'
        url = f'{"https" if tls else "http"}://{host}:2379/v3/{path}'
        request = urllib.request.Request(url, json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=3, context=tls) as response:
            return json.load(response)

    tokens = {}
    while not (directory / 'stop').exists():
        pod = random.randrange(5)
        pair = {'key': f'/written/{uuid.uuid4().hex}', 'value': uuid.uuid4().hex}
        login = {'name': 'root', 'password': (directory / 'password').read_text()}
        try:
            token = tokens.pop(pod, None) or call(pod, 'auth/authenticate', login, {})['token']
            request = {
                field: base64.b64encode(text.encode()).decode() for field, text in pair.items()
            }
            response = call(pod, 'kv/put', request, {'Authorization': token})
            print(*pair.values(), response['header']['revision'], flush=True)
            tokens[pod] = token
        except (OSError, http.client.HTTPException) as error:
            print(time.strftime('%T'), f'pod {pod}: {error}', file=sys.stderr)
        time.sleep(0.05)


if __name__ == '__main__':
    main(sys.argv[1], pathlib.Path(sys.argv[2]))
