#!/bin/sh
# Runs one instance of the service on the port that is its argument. The instance responds with that port, and is
# healthy while its file "healthy" exists.
set -eu
port=$1
mkdir -p "www/$port"
echo "$port" > "www/$port/index.html"
touch "www/$port/healthy"

exec coordd run --register "services/web/$port=127.0.0.1:$port" --check-url "http://127.0.0.1:$port/healthy" \
  -- python3 -m http.server --bind 127.0.0.1 --directory "www/$port" "$port"
