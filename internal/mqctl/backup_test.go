package mqctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/warrentest"
)

// TestBackupCommands checks the options, texts and exit codes. Package backup tests what the commands do.
func TestBackupCommands(t *testing.T) {
	broker := warrentest.Start(t)
	t.Chdir(t.TempDir())
	run := func(line string, status int, want string) {
		t.Helper()
		args := append(strings.Fields(line), "--url", broker.ManagementURL(), "--username=guest", "--password=guest")
		out, errs, got := mqctl(t, "mqctl", nil, "", args...)
		if got != status || !strings.Contains(out+errs, want) {
			t.Errorf("%s ends with %d and prints\n%s%s\nwant %d and %q", line, got, out, errs, status, want)
		}
	}
	for _, c := range []struct {
		line   string
		status int
		want   string
	}{
		{"declare queue name=a,b durable=true", 0, ""},
		{"declare queue name=c durable=true", 0, ""},
		{`publish routing_key=a,b payload=1 properties={"delivery_mode":2}`, 0, ""},
		{"publish routing_key=a,b payload=2", 0, ""},
		{"backup b", 0, "Not saved: 1 transient message"},
		{"backup b --queue ^c --formatter json", 0, `"queues":1`},
		{"list_backups b queue messages complete", 0, "\t1\ttrue\n^c\t0\ttrue\n"},
		{"restore b", exitSoftware, "queue 'a,b' in vhost '/'"},
		{"restore b --queue a,b --queue c --to-vhost copy", 0, "Restored 1 message in 2 queues."},
		{"restore b --queue a,b --as d --at 2999-01-01T00:00:00Z --dry-run", 0, "Would restore 1 message"},
		{"restore b --skip-existing", 0, "Left out: queue 'c' in vhost '/': it exists"},
		{"forget_backups b --keep-last 1", 0, "Deleted 0 backups"},
		{"check b", 0, "2 backups read"},

		{"backup s3:/bucket", exitData, "neither a folder nor"},
		{"backup b --max-rate 0", exitData, "--max-rate needs"},
		{"backup b --vhost=", exitData, "is empty"},
		{"backup b -p none", exitData, "there is no vhost 'none'"},
		{"backup b --key-file=", exitData, "no file"},
		{"create_backup_key key", 0, ""},
		{"create_backup_key key", exitUnavailable, "exists"},
		{"backup b --key-file key", exitNoPerm, "not encrypted"},
		{"list_backups none", exitData, "none"},
		{"forget_backups b", exitUsage, "needs --keep-last"},
		{"forget_backups b --keep-last 0", exitUsage, "needs --keep-last"},
		{"forget_backups b --id none", exitData, "there is no backup 'none'"},
		{"restore .", exitData, "has no backups"},
		{"restore b --at 2001-01-01", exitData, "no backup had ended"},
		{"restore b --at soon", exitData, "--at needs"},
		{"restore b --id none", exitData, "there is no backup 'none'"},
		{"restore b --queue none", exitData, "no queue 'none'"},
		{"restore b --as d", exitUsage, "exactly one --queue"},
		{"restore b --to-vhost v", exitUsage, "needs -p"},
		{"restore b --queue c --as amq.c", exitData, "reserved"},
		{"restore b --queue c --as " + strings.Repeat("x", 256), exitData, "255 bytes"},
	} {
		run(c.line, c.status, c.want)
	}

	blocks, _ := filepath.Glob("b/blocks/*/1")
	if len(blocks) != 1 || os.Truncate(blocks[0], 10) != nil {
		t.Fatalf("the blocks are %v", blocks)
	}
	run("check b", exitUnavailable, "queue 'a,b' in vhost '/': its checksum is wrong")
	run("restore b -p / --to-vhost other", exitUnavailable, "--skip-damaged")
	run("restore b -p / --to-vhost other --skip-damaged", 0, "Restored 0 messages in 1 queue.")
}
