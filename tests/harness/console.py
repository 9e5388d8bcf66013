"""Runs `mainstayctl console`, and drives a headless Chromium through the DevTools Protocol."""

import contextlib
import http.client
import itertools
import json
import os
import re
import select
import signal
import subprocess

from .cluster import encode
from .process import TIMEOUT_S, wait_until


def stored_object(kind, name, manager, namespace='shop', owner=None, labels=None, **fields):
    """Returns the key and the value of a Kubernetes object whose `fields` belong to `manager`.

    The name of an object is also its UID.
    """
    managed = {
        'manager': manager,
        'operation': 'Update',
        'time': '2026-01-01T00:00:00Z',
        'fieldsV1': {f'f:{field}': {} for field in fields},
    }
    metadata = {'name': name, 'uid': name, 'generation': 1, 'managedFields': [managed]}
    if labels:
        metadata['labels'] = labels
    if owner:
        metadata['ownerReferences'] = [{'uid': owner}]
    version = 'apps/v1' if kind == 'Deployment' else 'v1'
    stored = {'apiVersion': version, 'kind': kind, 'metadata': metadata, **fields}
    path = f'{namespace}/{name}' if namespace else name
    return f'/registry/{kind.lower()}s/{path}', json.dumps(stored, separators=(',', ':'))


def put_objects(member, *objects):
    """Writes results of stored_object() in one request, and returns its revision.

    They then form one entry of `history`, however slow the machine is.
    """
    puts = [{'request_put': {'key': encode(key), 'value': encode(value)}} for key, value in objects]
    return int(member.call('kv/txn', {'success': puts})['header']['revision'])


def put_object(member, *arguments, **fields):
    """Writes stored_object() of the other arguments, and returns the revision."""
    return put_objects(member, stored_object(*arguments, **fields))


class Console:
    """A running `mainstayctl console` whose endpoint is `member`.

    It is killed when the cluster is closed.
    """

    def __init__(self, member, *flags):
        self.process = member.spawn_ctl(
            'console', f'--command-timeout={TIMEOUT_S}s', *flags, stdin=subprocess.PIPE
        )
        assert self.process.wait_for_log('Press Enter'), self.process.log()
        (self.link,) = self._links()  # The newest link.
        self.port = int(re.search(r':(\d+)/', self.link)[1])

    def _links(self):
        return re.findall(r'^(http://.*)\n', self.process.log(), re.M)

    @property
    def token(self):
        return self.link.partition('#token=')[2]

    def new_link(self):
        """Presses Enter, and returns the link that the command prints."""
        os.write(self.process.process.stdin.fileno(), b'\n')
        wait_until(lambda: self._links()[-1] != self.link, self.process.log)
        self.link = self._links()[-1]
        return self.link


def request(console, method, path, secret=None, body=None, **headers):
    """Sends one request. Returns the response, with its body in the attribute `text`."""
    if secret is not None:
        headers['Authorization'] = f'Bearer {secret}'
    with contextlib.closing(
        http.client.HTTPConnection('127.0.0.1', console.port, timeout=TIMEOUT_S)
    ) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        response.text = response.read().decode(errors='replace')
        return response


def exchange(console, token, **headers):
    return request(console, 'POST', '/session', token, **headers)


def open_session(console):
    """Uses the newest link, and returns the secret of the session."""
    return json.loads(exchange(console, console.token).text)['secret']


def call(console, secret, method='ClusterStatus', body='{}', **headers):
    return request(console, 'POST', f'/api/{method}', secret, body, **headers)


class Browser:
    """A headless Chromium that keeps its profile and its log in `directory`.

    Call close() to end it.
    """

    def __init__(self, directory):
        self._log_path = directory / 'chromium.log'
        self._ids, self._input = itertools.count(1), b''
        self.events = []  # The protocol's events from all tabs.
        # Chromium reads commands from file descriptor 3, and writes to file descriptor 4. Its
        # sandbox does not work for root or in most containers, and the browser opens only our own
        # page.
        with open(self._log_path, 'wb') as log:
            self._process = subprocess.Popen(
                [
                    'sh',
                    '-c',
                    'exec chromium "$@" 3<&0 4>&1 </dev/null >&2',
                    'sh',
                    '--headless',
                    '--remote-debugging-pipe',
                    '--no-sandbox',
                    '--disable-gpu',
                    '--disable-dev-shm-usage',
                    '--disable-background-networking',
                    '--no-proxy-server',
                    f'--user-data-dir={directory}/profile',
                ],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                bufsize=0,
                process_group=0,
            )

    def close(self):
        with self._process:
            os.killpg(self._process.pid, signal.SIGKILL)

    def _read_message(self):
        while b'\0' not in self._input:
            readable, _, _ = select.select([self._process.stdout], [], [], TIMEOUT_S)
            data = readable and self._process.stdout.read(1 << 20)
            assert data, f'Chromium does not respond: {self._log_path.read_text(errors="replace")}'
            self._input += data
        message, _, self._input = self._input.partition(b'\0')
        return json.loads(message)

    def command(self, method, session=None, **parameters):
        """Sends a command of the protocol, to the tab with this session ID or to the browser.

        Returns the result.
        """
        request = {'id': next(self._ids), 'method': method, 'params': parameters}
        if session:
            request['sessionId'] = session
        self._process.stdin.write(json.dumps(request).encode() + b'\0')
        while (message := self._read_message()).get('id') != request['id']:
            self.events.append(message)
        assert 'error' not in message, (request, message)
        return message['result']


class Tab:
    """A new tab of `browser` that shows `url`."""

    def __init__(self, browser, url, width=1280, height=900):
        self._browser = browser
        created = browser.command('Target.createTarget', url='about:blank', newWindow=True)
        self._target = created['targetId']
        attached = browser.command('Target.attachToTarget', targetId=self._target, flatten=True)
        self._session = attached['sessionId']
        for domain in ('Log', 'Network', 'Runtime'):
            self.command(f'{domain}.enable')
        self.command(
            'Emulation.setDeviceMetricsOverride',
            width=width,
            height=height,
            deviceScaleFactor=1,
            mobile=False,
        )
        self.command('Page.navigate', url=url)

    def close(self):
        self._browser.command('Target.closeTarget', targetId=self._target)

    def command(self, method, **parameters):
        return self._browser.command(method, self._session, **parameters)

    def events(self, method):
        """Returns the parameters of this tab's events of one kind, such as 'Log.entryAdded'."""
        self.evaluate('0')  # Events are received only during a command.
        return [
            event['params']
            for event in self._browser.events
            if event.get('sessionId') == self._session and event['method'] == method
        ]

    def evaluate(self, expression):
        """Evaluates a JavaScript expression, and returns its value.

        Waits for the value of a promise.
        """
        result = self.command(
            'Runtime.evaluate', expression=expression, returnByValue=True, awaitPromise=True
        )
        assert 'exceptionDetails' not in result, result
        return result['result'].get('value')

    def text(self, selector='body'):
        """Returns the visible text of the elements that match a CSS selector."""
        return self.evaluate(
            f"""[...document.querySelectorAll({json.dumps(selector)})]
                                 .filter(e => e.checkVisibility())"""
            """.map(e => e.innerText).join("\\n")"""
        )

    def wait_for_text(self, pattern, selector='body'):
        """Waits until text(selector) contains the regular expression `pattern`, and returns the
        match.
        """
        return wait_until(
            lambda: re.search(pattern, self.text(selector), re.S),
            lambda: f'{pattern} in {self.text()}',
            interval=0.05,
        )

    def click(self, selector, text=''):
        """Clicks a visible element that matches `selector` and contains `text`, once it exists."""
        script = (
            f"""[...document.querySelectorAll({json.dumps(selector)})]
            .find(e => e.checkVisibility() && e.textContent.includes({json.dumps(text)}))"""
            """?.dispatchEvent(
                new MouseEvent("click", {bubbles: true, cancelable: true})) !== undefined"""
        )
        wait_until(
            lambda: self.evaluate(script),
            lambda: f'{selector} with {text!r} in {self.text()}',
            interval=0.05,
        )
