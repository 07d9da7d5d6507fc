"""A program that stands in for a child of fork_server.py: SOCKET CODE ARGUMENTS...

It imports only built-in modules. With socket, signal and os, its start would take twice as long.
"""

import _signal
import _socket
import marshal
import posix
import sys

path, code, *arguments = sys.argv[1:]
server = _socket.socket(_socket.AF_UNIX)
server.connect(path)
request = marshal.dumps((code, arguments, posix.environ, posix.getcwd()))
streams = b"".join(number.to_bytes(4, sys.byteorder) for number in (0, 1, 2))
server.sendmsg([len(request).to_bytes(4)], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
server.sendall(request)
for number in (_signal.SIGHUP, _signal.SIGINT, _signal.SIGTERM):
    _signal.signal(number, lambda received, _: server.send(bytes([received])))
status = int(server.recv(16))
if status < 0:  # end by the same signal
    if -status != _signal.SIGKILL:
        _signal.signal(-status, _signal.SIG_DFL)
    posix.kill(posix.getpid(), -status)
posix._exit(status)
