#!/usr/bin/env bash
# The pull consumer of rocketmq-client-go 2.1.2 differs from its push consumer in two ways, and reports neither:
# - It does not sign its requests to the name server, although it has credentials.
# - Poll sends an SQL filter as a list of tags, so it gets no message. The broker is RocketMQ 5.5.1.
# Needs Go, a JDK, Maven, and unshare and ip: RocketMQ opens a port on all addresses, so it runs in a network namespace.
# Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT; cd "$dir"
cat >pom.xml <<'XML'
<project><modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>
<dependencies><dependency>
<groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-broker</artifactId><version>5.5.1</version>
</dependency><dependency>
<groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-namesrv</artifactId><version>5.5.1</version>
</dependency></dependencies></project>
XML
mvn -q -B dependency:copy-dependencies -DoutputDirectory=jars
printf '%s\n' namesrvAddr=127.0.0.1:9876 brokerName=a brokerIP1=127.0.0.1 enablePropertyFilter=true \
  mappedFileSizeCommitLog=16777216 diskMaxUsedSpaceRatio=95 brokerFastFailureEnable=false >conf

cat >main.go <<'GO'
package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

const nameServer = "127.0.0.1:9876"

// options has a relay in front of the name server. The channel says whether the first request is signed.
func options(name string) ([]consumer.Option, chan bool) {
	relay, signed := must(net.Listen("tcp", "127.0.0.1:0")), make(chan bool, 1)
	go func() {
		client, server := must(relay.Accept()), must(net.Dial("tcp", nameServer))
		frame := make([]byte, 4)
		must(io.ReadFull(client, frame))
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		must(io.ReadFull(client, frame[4:]))
		signed <- bytes.Contains(frame, []byte("Signature"))
		go io.Copy(client, server)
		io.Copy(server, io.MultiReader(bytes.NewReader(frame), client))
	}()
	return []consumer.Option{
		consumer.WithNameServer([]string{relay.Addr().String()}), consumer.WithGroupName(name),
		consumer.WithInstance(name), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
		consumer.WithCredentials(primitive.Credentials{AccessKey: "key", SecretKey: "secret"}),
	}, signed
}

func main() {
	rlog.SetLogLevel("fatal")
	ctx := context.Background()
	p := must(rocketmq.NewProducer(
		producer.WithNameServer([]string{nameServer}), producer.WithSendMsgTimeout(time.Minute)))
	must(0, p.Start())
	m := primitive.NewMessage("t", []byte("two lamps"))
	m.WithProperty("price", "40")
	must(p.SendSync(ctx, m))
	time.Sleep(10 * time.Second) // the name server learns of the topic
	sql := consumer.MessageSelector{Type: consumer.SQL92, Expression: "price > 3"}

	o, signed := options("push")
	push, got := must(rocketmq.NewPushConsumer(o...)), make(chan []byte, 1)
	must(0, push.Subscribe("t", sql, func(_ context.Context, m ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		got <- m[0].Body
		return consumer.ConsumeSuccess, nil
	}))
	must(0, push.Start())
	fmt.Printf("push, filter %q: signed %v, %s\n", sql.Expression, <-signed, <-got)

	for _, filter := range []consumer.MessageSelector{{}, sql} {
		o, signed := options("pull" + string(filter.Type))
		pull := must(rocketmq.NewPullConsumer(o...))
		must(0, pull.Subscribe("t", filter))
		must(0, pull.Start())
		batch, err := pull.Poll(ctx, 30*time.Second)
		result := fmt.Sprint(err)
		if err == nil {
			result = string(batch.GetMsgList()[0].Body)
		}
		fmt.Printf("pull, filter %q: signed %v, %s\n", filter.Expression, <-signed, result)
	}
}
GO
go mod init x 2>/dev/null
go get github.com/apache/rocketmq-client-go/v2@v2.1.2 2>/dev/null
go build -mod=mod -buildvcs=false -o finding .

cat >run <<'SH'
PATH=$PATH:/usr/sbin; ip link set lo up
trap 'kill -9 $(jobs -p)' EXIT
serve() { # the class and its arguments
  ROCKETMQ_HOME=$PWD java -Xmx400m -XX:TieredStopAtLevel=1 -Duser.home="$PWD" -cp 'jars/*' \
    --add-opens=java.base/{java.nio,sun.nio.ch,jdk.internal.ref}=ALL-UNNAMED \
    "org.apache.rocketmq.$1" "${@:2}" >"$1.log" 2>&1 &
  until grep -qs 'boot success' "$1.log"; do kill -0 $!; sleep 1; done
}
serve namesrv.NamesrvStartup
serve broker.BrokerStartup -c conf
HOME=$PWD timeout 300 ./finding >seen
SH
unshare --map-root-user --net bash -e run || { tail ./*.log; exit 1; }
cat seen
diff - seen <<'SEEN'
push, filter "price > 3": signed true, two lamps
pull, filter "": signed false, two lamps
pull, filter "price > 3": signed false, no new message found
SEEN
