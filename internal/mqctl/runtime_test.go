package mqctl

import (
	"regexp"
	"testing"
)

func TestRuntimeVerbs(t *testing.T) {
	env := map[string]string{"WARREN_DATA_DIR": startNode(t).Settings().DataDir}
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"maybe_stuck"}, `^Asking node rabbit@localhost to detect potentially stuck goroutines...\n` +
			`There are \d+ processes.\nFound 0 suspicious processes.\n$`},
		{[]string{"runtime_thread_stats", "--sample-interval", "1"},
			`^Will collect runtime thread stats on rabbit@localhost for 1 seconds...\n` +
				` +Thread  running  waiting    sleep\n( *\d+ +[0-9.]+% +[0-9.]+% +[0-9.]+%\n)+\n` +
				`Processors in use: [0-9.]+; waited for: [0-9.]+\n$`},
	} {
		out, errs, status := mqctl(t, "rabbitmq-diagnostics", env, "", tt.args...)
		if status != 0 || !regexp.MustCompile(tt.want).MatchString(out) {
			t.Errorf("%s ends with %d, prints\n%s\nand the error %q", tt.args, status, out, errs)
		}
	}
}
