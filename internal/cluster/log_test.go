package cluster

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// TestStrangersFillNoLog checks that strangers cannot fill the log, neither with refusals that differ each time, nor
// with packets that cannot be decrypted.
func TestStrangersFillNoLog(t *testing.T) {
	n := &Net{refusals: map[string]time.Time{}}
	warned := 0
	for i := range 10 * maxRefusals {
		if n.shouldWarn(fmt.Sprint("refusal ", i)) {
			warned++
		}
	}
	if warned != maxRefusals {
		t.Errorf("%d refusals are warnings, want %d", warned, maxRefusals)
	}

	var out bytes.Buffer
	l := libraryLog{slog.New(slog.NewTextHandler(&out, nil)), "memberlist"}
	fmt.Fprintln(l, "[ERR] memberlist: Decrypt packet failed: "+
		"no installed keys could decrypt the message from=10.0.0.7:4711")
	if out.Len() > 0 {
		t.Errorf("a stranger's packet is logged: %s", &out)
	}
	fmt.Fprintln(l, "[ERR] memberlist: Encryption of message failed: out of luck")
	if !strings.Contains(out.String(), "out of luck") {
		t.Errorf("an error of this node is not: %s", &out)
	}
}
