#!/bin/sh
# Allows rustdoc's JSON output. Setting the variable for cargo itself would rebuild the libraries.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@"
