// Command shop is `make demo`: it starts three nodes with "warren dev", and runs a small shop on them until Ctrl-C.
// Its arguments are further options for warren dev, which must be in the same folder as this program.
//
// The checkout publishes orders over AMQP to the topic orders. Billing reads them over AMQP, with retries and dead
// letters, and a Kafka group reads the same records. Fridges report over MQTT to an AMQP queue. All clients are
// ordinary libraries, and know all three nodes, so the shop goes on when a key kills a node.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

func main() {
	log.SetFlags(0)
	self, err := os.Executable()
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	args := append([]string{"dev", "--nodes", "3", "--data", "data/demo"}, os.Args[1:]...)
	broker := exec.CommandContext(ctx, filepath.Join(filepath.Dir(self), "warren"), args...)
	broker.Stdin, broker.Stderr = os.Stdin, os.Stderr
	broker.Cancel = func() error { return broker.Process.Signal(syscall.SIGTERM) }
	out, err := broker.StdoutPipe()
	if err == nil {
		err = broker.Start()
	}
	if err != nil {
		log.Fatal(err)
	}
	addresses := map[string][]string{} // the rows of the table that warren dev prints
	for lines := bufio.NewScanner(out); lines.Scan(); {
		fmt.Println(lines.Text())
		if title, rest, ok := strings.Cut(strings.TrimSpace(lines.Text()), "   "); ok {
			addresses[title] = strings.Fields(rest)
		} else if strings.HasPrefix(title, "Ctrl-C") {
			s := &shop{amqp: addresses["AMQP"], kafka: addresses["Kafka"], mqtt: addresses["MQTT"]}
			fmt.Printf("\nThe shop is open. Watch it at %s\n", addresses["web pages"][0])
			go s.run(ctx) // ends with the program
		}
	}
	broker.Wait() // it has printed its own error
	os.Exit(broker.ProcessState.ExitCode())
}

// run starts all clients, and prints their counts.
func (s *shop) run(ctx context.Context) {
	retry(ctx, "setup", s.setUp)
	go retry(ctx, "checkout", s.checkout) // all of these end with the program
	go retry(ctx, "billing", s.billing)
	go retry(ctx, "analytics", s.analytics)
	go retry(ctx, "cold store", s.coldStore)
	for i := range 5 {
		go s.fridge(fmt.Sprint("fridge-", i+1))
	}
	for range time.Tick(5 * time.Second) {
		fmt.Printf("%d orders confirmed, %d billed, %d failed attempts, %d read by Kafka; %d temperatures\n",
			s.confirmed.Load(), s.billed.Load(), s.failed.Load(), s.analysed.Load(), s.readings.Load())
	}
}

// retry runs a client again after each error.
func retry(ctx context.Context, name string, client func(context.Context) error) {
	for err := client(ctx); err != nil && ctx.Err() == nil; err = client(ctx) {
		fmt.Printf("%s connects again: %v\n", name, err)
		time.Sleep(time.Second)
	}
}
