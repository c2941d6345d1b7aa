#!/bin/sh
# Does nothing. Unlike the program `true`, a script can run in the warmed-up shell.

true
