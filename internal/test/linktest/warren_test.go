package linktest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/test/program"
)

// faultVariable names a fault that the broker's process is to have: "exit" or "race".
const faultVariable = "WARREN_LINKTEST_FAULT"

func TestMain(m *testing.M) {
	if fault := os.Getenv(faultVariable); fault != "" && os.Getenv(settingsVariable) != "" {
		imitateBroker(fault)
	}
	Main(m)
}

// imitateBroker has a fault, and otherwise behaves like serve. It does not return.
func imitateBroker(fault string) {
	if fault == "exit" {
		os.Exit(3)
	}
	for range 100 { // the detector can miss two accesses at the very same moment
		counter, done := 0, make(chan struct{})
		go func() { // ends at once
			counter++
			close(done)
		}()
		counter++
		<-done
	}
	fmt.Println("amqp api")
	os.Stdin.Read(make([]byte, 1))
	syscall.Exit(0) // unlike os.Exit, it does not let the race detector change the status
}

// A recorder collects the errors that would fail a test.
type recorder struct {
	testing.TB
	errors string
}

func (r *recorder) Errorf(format string, args ...any) { r.errors += fmt.Sprintf(format, args...) }

// TestFaultsOfBrokers checks that a crash or a data race in a broker's process fails the test, however the test ends
// the process.
func TestFaultsOfBrokers(t *testing.T) {
	for name, end := range map[string]func(*warren){"stop": (*warren).stop, "kill": (*warren).kill} {
		for fault, want := range map[string]string{"exit": "exit status 3", "race": "DATA RACE"} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				if fault == "race" && !program.Race() {
					t.Skip("only with the race detector")
				}
				t.Setenv(faultVariable, fault)
				r := &recorder{TB: t}
				w := newWarren(r, "faulty", nil)
				w.start() // fails if the process exits
				end(w)
				if !strings.Contains(r.errors, want) {
					t.Errorf("the errors lack %q: %s", want, r.errors)
				}
			})
		}
	}
}
