package streamwire

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/internal/test/script"
)

const (
	scripts    = "../../../testdata/stream-protocol/*.txt"
	difference = "-- Warren:" // begins the line between RabbitMQ's result and Warren's
)

// settings are those of a Warren for the scripts.
var settings = []string{"max_message_size", "1000000", "handshake_timeout", "infinity"}

// TestWarren plays each script to a node of its own. They all run at once, because they wait most of the time.
func TestWarren(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	defer all.Wait()
	for _, file := range must(filepath.Glob(scripts)) {
		all.Go(func() {
			t.Run(filepath.Base(file), func(t *testing.T) {
				if marked(file, "slow") {
					onlyFull(t)
				}
				startWarren(t, settings...).playFile(t, file)
			})
		})
	}
}

// TestWarrenFromElsewhere plays the scripts to a node of a cluster that forwards publishes and fetches chunks.
func TestWarrenFromElsewhere(t *testing.T) {
	onlyFull(t)
	t.Parallel()
	b := startWitness(t, settings...)
	for _, file := range must(filepath.Glob(scripts)) {
		b.playFile(t, file)
	}
}

// TestRabbitMQ checks that the results in the scripts are RabbitMQ's.
func TestRabbitMQ(t *testing.T) {
	onlyFull(t)
	t.Parallel()
	b := startRabbitMQ(t)
	for _, file := range must(filepath.Glob(scripts)) {
		if !marked(file, "warren") {
			b.playFile(t, file)
		}
	}
}

func (b *broker) playFile(t *testing.T, file string) {
	script.Run(t, file, func(s *script.Scenario) { b.play(s, !marked(file, "warren")) })
}

func marked(file, mark string) bool { return strings.HasPrefix(filepath.Base(file), mark+"-") }

// play plays a scenario, and removes what it has left. compared is false if its results are only Warren's.
func (b *broker) play(s *script.Scenario, compared bool) {
	b.prepare()
	p := newPlay(b)
	sure := !script.Rewriting() // after one wrong result, it is no use to wait for the next ones
	s.Each(func(commands []string) []string {
		golden, reason, own := s.Want, difference, s.Want
		if i := slices.IndexFunc(s.Want, func(l string) bool { return strings.HasPrefix(l, difference) }); i >= 0 {
			golden, reason, own = s.Want[:i], s.Want[i], s.Want[i+1:]
		}
		if b.oracle {
			got := p.block(commands, golden, sure)
			sure = sure && slices.Equal(got, golden)
			return slices.Concat(got, s.Want[len(golden):])
		}
		got := p.block(commands, own, sure)
		sure = sure && slices.Equal(got, own)
		if slices.Equal(got, golden) || !compared {
			return got
		}
		if reason == difference {
			b.t.Errorf("%s: Warren differs from RabbitMQ, and the script gives no reason", s.Title)
		}
		return slices.Concat(golden, []string{reason}, got)
	})
	for _, c := range p.conns {
		p.drop(c)
	}
	b.call("DELETE", "vhosts/v", "")
	b.call("DELETE", "users/u", "")
}
