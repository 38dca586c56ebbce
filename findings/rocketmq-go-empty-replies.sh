#!/usr/bin/env bash
# CreateReplyMessage of rocketmq-client-go 2.1.2 takes the reply's body as an argument, but parses it as properties. The
# reply has no body, and nothing reports an error. Set Body afterwards. No broker takes part.
# Needs Go. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT; cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

func main() {
	var request primitive.MessageExt
	request.WithProperties(map[string]string{
		"CLUSTER": "DefaultCluster", "REPLY_TO_CLIENT": "127.0.0.1@1", "CORRELATION_ID": "7", "TTL": "3000",
	})
	reply, err := consumer.CreateReplyMessage(&request, []byte("pong"))
	fmt.Printf("topic %s, body %q, error %v\n", reply.Topic, reply.Body, err)
}
GO
go mod init x 2>/dev/null
go get github.com/apache/rocketmq-client-go/v2/consumer@v2.1.2 2>/dev/null
go run -mod=mod . | tee seen
diff - seen <<'SEEN'
topic DefaultCluster_REPLY_TOPIC, body "", error <nil>
SEEN
