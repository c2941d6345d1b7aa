#!/bin/sh
# Prints `client=ELEMENT` for each connection and each address that recently sent a request through the forwarding.
. ./routing.sh

! has_rules || list_clients
