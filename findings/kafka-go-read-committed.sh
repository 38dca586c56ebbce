#!/usr/bin/env bash
# kafka-go 0.4.51 with ReadCommitted hands the application the records of aborted transactions, and each transaction's
# marker as a message with a binary key. The broker is Kafka 4.4.0, which leaves both to the client. Seen:
#   0 "" "kept"; 1 "\x00\x00\x00\x01" …; 2 "" "aborted"; 3 "\x00\x00\x00\x00" …
# Needs Go, a JDK and Maven, and the ports 29392 and 29393 of loopback. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'kill ${kafka:-} 2>/dev/null; wait; rm -rf "$dir"' EXIT; cd "$dir"
cat >pom.xml <<'XML'
<project><modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>
<dependencies><dependency>
<groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>4.4.0</version>
</dependency></dependencies></project>
XML
mvn -q -B dependency:copy-dependencies -DoutputDirectory=jars
printf '%s\n' process.roles=broker,controller node.id=1 controller.quorum.voters=1@127.0.0.1:29393 \
  controller.listener.names=CONTROLLER listeners=PLAINTEXT://127.0.0.1:29392,CONTROLLER://127.0.0.1:29393 log.dirs=data \
  transaction.state.log.{replication.factor,min.isr,num.partitions}=1 >conf
java -cp 'jars/*' kafka.tools.StorageTool format -t AAAAAAAAAAAAAAAAAAAAAg -c conf >log 2>&1
java -Xmx256m -cp 'jars/*' kafka.Kafka conf >log 2>&1 & kafka=$!

cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	const broker = "127.0.0.1:29392"
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	p, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.TransactionalID("x"), kgo.AllowAutoTopicCreation())
	must(err)
	for p.Ping(ctx) != nil && ctx.Err() == nil {
		time.Sleep(time.Second)
	}
	for _, value := range []string{"kept", "aborted"} {
		must(p.BeginTransaction())
		must(p.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
		must(p.EndTransaction(ctx, value == "kept"))
	}
	r := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{broker}, Topic: "t", IsolationLevel: kafka.ReadCommitted})
	for range 4 {
		m, err := r.ReadMessage(ctx)
		must(err)
		fmt.Printf("%d %q %q\n", m.Offset, m.Key, m.Value)
	}
}
GO
go mod init x 2>/dev/null
go get github.com/segmentio/kafka-go@v0.4.51 github.com/twmb/franz-go/pkg/kgo@v1.22.6 2>/dev/null
go run -mod=mod . | tee seen
diff - seen <<'SEEN'
0 "" "kept"
1 "\x00\x00\x00\x01" "\x00\x00\x00\x00\x00\x00"
2 "" "aborted"
3 "\x00\x00\x00\x00" "\x00\x00\x00\x00\x00\x00"
SEEN
