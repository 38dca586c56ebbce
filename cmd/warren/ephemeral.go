package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/node/ephemeral"
)

// ephemeralURLs is the line that an ephemeral broker prints.
type ephemeralURLs struct {
	URL           string `json:"url"`
	StreamURL     string `json:"stream_url"`
	MQTTURL       string `json:"mqtt_url"`
	STOMPURL      string `json:"stomp_url"`
	KafkaAddr     string `json:"kafka_addr"`
	RocketMQAddr  string `json:"rocketmq_addr"`
	ManagementURL string `json:"management_url"`
}

// runEphemeral runs a broker for a test in any language, until standard input ends or a signal arrives. The environment
// gives no settings, so that a test behaves the same on every machine.
func runEphemeral(c *cli.Context) error {
	for _, flag := range []string{"data", "join", "listen", "stopped", "detached"} {
		if c.IsSet(flag) {
			return fmt.Errorf("--ephemeral starts a single node on free ports with temporary data: remove --%s", flag)
		}
	}
	signal.Ignore(syscall.SIGPIPE) // the data must be deleted even if the test has died with the log's pipe
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)

	dir, err := os.MkdirTemp("", "warren-")
	if err != nil {
		return cannotStart{fmt.Errorf("make a temporary folder (TMPDIR moves it): %w", err)}
	}
	defer os.RemoveAll(dir)
	log := newLossyLog(os.Stderr)
	defer log.flush()
	b, err := ephemeral.Start(ctx, ephemeral.Options{
		Dir: dir, Nodes: 1, Files: c.StringSlice("config"),
		Log: func(_ int, line string) { log.print(line) },
	})
	switch {
	case errors.As(err, new(ephemeral.SettingsError)):
		return err
	case err != nil && ctx.Err() != nil:
		return nil
	case err != nil:
		return cannotStart{err}
	}
	defer b.Close()

	n := b.Nodes[0]
	urls := ephemeralURLs{
		n.URL(), n.StreamURL(), n.URLOf("mqtt", "mqtt"), n.URLOf("stomp", "stomp"), n.Addr("kafka"),
		n.Addr("rocketmq"), n.ManagementURL(),
	}
	if err := json.NewEncoder(os.Stdout).Encode(urls); err != nil {
		return cannotStart{fmt.Errorf("print the URLs: %w", err)}
	}
	go func() { // ends with standard input, or with the process
		io.Copy(io.Discard, os.Stdin) // an error ends the input too
		end(errors.New("standard input has ended"))
	}()
	select {
	case <-ctx.Done():
	case <-n.Ended():
		end(errors.New("an operator has shut the broker down"))
		defer n.Stop() // waits for the answer to the operator, which b.Close would cut off
	}
	log.print(fmt.Sprint("warren: stopping: ", context.Cause(ctx)))
	return nil
}
