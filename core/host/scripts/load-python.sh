#!/bin/sh
# Runs a Python program whose modules arrive on standard input: ten digits with the length of what follows, and a JSON list
# of `[NAME, SOURCE]` in the order of their imports. The function `main` of the last one gets the sources, by name, and
# the rest of the input.
. ../python.sh

# A server on a full disk must be thawed or fenced too, so the record is optional.
record_python 2>/dev/null || find_python || exit
# In any other locale, Python 3 would convert the names of files.
cd / && LC_ALL=C exec "$python" -E -S -c '
import sys
sys.excepthook = lambda _, error, trace: sys.stderr.write("%s has failed: %r\n" % (sys.executable, error))
import json, os, types
def read(length):
    data = b""
    while len(data) < length:
        data += os.read(0, length - len(data)) or sys.exit(1)
    return data.decode("utf-8")
sources = json.loads(read(int(read(10))))
for name, source in sources:
    module = sys.modules[name] = types.ModuleType(str(name))
    exec(compile(source, name + ".py", "exec"), vars(module))
module.main(dict(sources))
'
