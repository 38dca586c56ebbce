package greedy

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
)

// The bystander is a process of its own, because the tenant's goroutines would otherwise add to its latency.

// bystanderVariable is set to the node's address in the environment of that process.
const bystanderVariable = "GREEDY_BYSTANDER"

// standBy publishes a persistent message every 5 ms, and consumes the messages. For each line of input it prints the
// 99th percentile of the confirms' latency since the previous line, in nanoseconds.
func standBy(addr string) error {
	c, err := client.Dial("amqp://bystander:bystander@" + addr + "/bystander")
	if err != nil {
		return err
	}
	ch, err := c.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err == nil {
		_, err = ch.QueueDeclare("q", true, false, false, false, nil)
	}
	if err != nil {
		return err
	}
	asked := make(chan struct{})
	go func() { // ends with the process
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			asked <- struct{}{}
		}
		os.Exit(0)
	}()
	var times []time.Duration
	for {
		took, err := roundTrip(ch)
		if err != nil {
			return err
		}
		times = append(times, took)
		select {
		case <-asked:
			slices.Sort(times)
			fmt.Println(int64(times[len(times)*99/100]))
			times = times[:0]
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// roundTrip publishes a message and takes it back. It returns the latency of the confirm.
func roundTrip(ch *client.Channel) (time.Duration, error) {
	began := time.Now()
	confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false,
		client.Publishing{DeliveryMode: client.Persistent, Body: make([]byte, 1<<10)})
	if err != nil {
		return 0, err
	}
	confirmed := confirm.Wait()
	took := time.Since(began)
	d, got, err := ch.Get("q", false)
	if !confirmed || !got {
		return 0, fmt.Errorf("confirmed: %v, got back: %v, error: %v", confirmed, got, err)
	}
	return took, d.Ack(false)
}

// startBystander starts the process. The result returns the percentile since its previous call, and fails the test if
// the bystander does not complete another round trip.
func startBystander(t *testing.T, n *node) (p99 func() time.Duration) {
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), bystanderVariable+"="+n.amqp), os.Stderr
	ask, err := cmd.StdinPipe()
	must(t, err)
	answers, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	return func() (latency time.Duration) {
		t.Helper()
		defer time.AfterFunc(wait.Limit, func() { cmd.Process.Kill() }).Stop()
		io.WriteString(ask, "\n")
		if _, err := fmt.Fscanln(answers, (*int64)(&latency)); err != nil {
			t.Fatal("the bystander is blocked, or has failed:", err)
		}
		return latency
	}
}
