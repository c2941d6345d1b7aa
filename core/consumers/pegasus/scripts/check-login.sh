#!/bin/sh
# Succeeds and prints nothing, which shows that the host runs our commands.
true
