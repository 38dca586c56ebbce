package conformance

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
)

// recordVariable is set by "make oracle".
const recordVariable = "WARREN_RECORD_VERIFIED"

// SkipIfVerified is for a test that checks golden files against RabbitMQ and runs no Warren. The version of RabbitMQ is
// pinned, so the result of such a test changes only with the test's inputs. The patterns name those inputs, for
// filepath.Glob: the golden files, and the sources that play them.
//
// The test is skipped if the file record has the checksum of the inputs, except in the long form. "make oracle" always
// runs the test, and writes the checksum after the test has passed.
func SkipIfVerified(t testing.TB, record string, patterns ...string) {
	t.Helper()
	if os.Getenv(recordVariable) != "" {
		t.Cleanup(func() {
			if t.Failed() || t.Skipped() {
				return
			}
			if err := os.WriteFile(record, []byte(checksum(t, patterns)), 0o644); err != nil {
				t.Error(err)
			}
		})
		return
	}
	verified, _ := os.ReadFile(record) // a missing file matches no checksum
	if string(verified) == checksum(t, patterns) && !long.Enabled() {
		t.Skip("RabbitMQ has verified these golden files, and they have not changed: make oracle checks them again")
	}
}

// checksum returns a line with the SHA-256 of Version, and of the names and contents of the files that match.
func checksum(t testing.TB, patterns []string) string {
	t.Helper()
	sum := sha256.New()
	fmt.Fprintln(sum, Version)
	for _, pattern := range patterns {
		files, err := filepath.Glob(pattern)
		if len(files) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, file := range files {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(sum, "%s %d\n%s", file, len(data), data)
		}
	}
	return fmt.Sprintf("%x\n", sum.Sum(nil))
}
