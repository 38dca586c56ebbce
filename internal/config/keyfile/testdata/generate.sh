#!/bin/sh
# Encrypts the test server's key in each way that the tests read, with the password "secret". Needs OpenSSL 3.
set -eu
cd "$(dirname "$0")"
key=../../../../testdata/tls/server_key.pem
pkcs8() {
  name=$1
  shift
  openssl pkcs8 -topk8 -provider legacy -provider default -in $key -passout pass:secret -out "$name.pem" "$@"
}
for hash in SHA1 SHA224 SHA256 SHA384 SHA512; do
  pkcs8 "aes-$hash" -v2 aes-256-cbc -v2prf "hmacWith$hash"
done
pkcs8 des -v2 des-cbc
pkcs8 des3 -v2 des3
pkcs8 scrypt -scrypt -scrypt_N 16
pkcs8 pbes1-MD5 -v1 PBE-MD5-DES
pkcs8 pbes1-SHA1 -v1 PBE-SHA1-DES
openssl pkey -traditional -aes128 -in $key -passout pass:secret -out traditional.pem
