#!/bin/sh
# Prints each argument that is not a program on the PATH.
for tool; do command -v "$tool" > /dev/null || echo "$tool"; done
