package tree

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/warrenmq/warren/"

// picture says who imports whom: each package, and after the colon what it may import of Warren. A name with a $ is a
// group of packages. Arrows point down, to any level below; neighbours do not know each other. Code in _test.go files
// is free, and so are packages that have only such files.
const picture = `
$leaves: amqp selector queue/rpc internal/store internal/config internal/observability/stats
    internal/observability/stats/process internal/definitions/term internal/definitions/pattern
    internal/definitions/parameter internal/definitions internal/link internal/observability/trace
    internal/config/rabbitmq internal/machine/pulse internal/machine/socket internal/machine/clock
    internal/store/integrity internal/limits/budget internal/limits/backpressure internal/definitions/ignored
    internal/limits/preauth internal/observability/lograte internal/machine/workers internal/broker/transfer/wire
    internal/cluster/versions internal/observability/cmdline internal/limits/quota internal/definitions/topicconfig
    internal/machine internal/machine/panics internal/limits/fair internal/machine/sysmon
$parts: exchange queue mirror internal/cluster internal/auth internal/definitions/policy internal/observability/logging
    internal/store/scrub internal/definitions/mqttsession
$edges: internal/protocol internal/protocol/amqp091 internal/protocol/amqp1 internal/protocol/rabbitstream
    internal/protocol/mqtt internal/protocol/stomp internal/protocol/kafka internal/observability/metrics
    internal/observability/metrics/health internal/mgmt federation shovel

warrentest: internal/node/ephemeral
internal/node/ephemeral: internal/node internal/config internal/observability/logging internal/machine
    internal/machine/pulse
internal/node/dev: internal/node internal/config internal/mgmt/client
internal/node/member: amqp internal/broker internal/broker/logs internal/broker/rawlog internal/cluster
    internal/cluster/consensus internal/cluster/remote internal/cluster/versions internal/config internal/limits/preauth
    internal/limits/quota internal/machine internal/machine/clock internal/machine/pulse internal/mgmt/control
    internal/mgmt/diagnosis internal/mgmt/rest internal/node/directory internal/node/folder internal/store
    internal/store/integrity internal/store/ram internal/store/scrub mirror mirror/replica queue internal/container
internal/node/folder: amqp internal/broker/catalog internal/cluster internal/cluster/consensus internal/cluster/versions
    internal/machine internal/store internal/store/integrity
internal/node/directory: internal/broker internal/config internal/mgmt/rest internal/protocol internal/transport mirror
cmd/warren: internal/node/ephemeral internal/node internal/config internal/observability/logging
    internal/config/rabbitmq internal/store/integrity internal/cluster/versions internal/broker internal/machine
    internal/machine/heap internal/node/folder internal/machine/sysmon internal/node/dev
cmd/mqctl: internal/mqctl internal/cluster/versions
internal/mqctl: internal/mqctl/backup internal/mqctl/backup/bucket internal/broker/transfer/wire amqp
    internal/definitions internal/mqctl/perf internal/mqctl/migrate internal/mgmt/client internal/config
    internal/config/secret internal/config/rabbitmq internal/definitions/parameter internal/definitions/policy
    internal/store/integrity internal/config/all internal/broker/catalog internal/mqctl/role
    internal/observability/cmdline internal/definitions/term
internal/mqctl/role: internal/definitions/pattern

internal/node: $leaves $parts internal/cluster/consensus internal/broker internal/transport internal/mgmt/socket $edges
    internal/auth/ldap internal/auth/oauth internal/auth/httpauth internal/broker/alarm internal/broker/rawlog
    internal/mgmt/control internal/mgmt/diagnosis internal/mgmt/rest internal/mgmt/status internal/machine/longlock
    amqp/amqp10 internal/protocol/all internal/protocol/plugin internal/broker/event internal/broker/pools
    internal/broker/logs internal/broker/transfer internal/broker/losses internal/machine/heap internal/node/directory
    internal/node/folder internal/node/member internal/mgmt/groups internal/mgmt/messages internal/mgmt/backups/schedule
    internal/observability/otlp

internal/protocol: amqp exchange queue internal/auth internal/broker internal/limits/budget internal/machine/clock
    internal/observability/logging internal/limits/quota internal/machine/socket internal/observability/stats
    internal/transport internal/broker/clientid internal/broker/connection internal/broker/event internal/broker/pools
    internal/broker/totals internal/broker/commit internal/broker/reply internal/container internal/limits/fair
    internal/broker/admission internal/machine/pulse internal/machine/panics internal/cluster/versions
$protocol: amqp exchange queue internal/auth internal/broker internal/observability/logging internal/protocol
    internal/machine/socket internal/transport internal/broker/admission internal/limits/fair
internal/protocol/amqp091: $protocol internal/config internal/protocol/plugin internal/broker/connection
    internal/broker/totals internal/broker/reply queue/system
internal/protocol/jms: internal/broker queue selector amqp exchange internal/protocol internal/limits/fair
internal/protocol/plugin: internal/broker internal/config internal/mgmt internal/observability/metrics internal/protocol
    internal/transport internal/mgmt/diagnosis
internal/protocol/all: internal/protocol/amqp091 internal/protocol/amqp1 internal/protocol/kafka internal/protocol/mqtt
    internal/protocol/rabbitstream internal/protocol/rocketmq internal/protocol/stomp
internal/protocol/amqp1: $protocol amqp/amqp10 selector internal/cluster/versions internal/protocol/amqp1/settings
    internal/protocol/plugin internal/broker/connection internal/broker/commit internal/protocol/jms internal/container
internal/protocol/amqp1/settings: internal/config
internal/protocol/mqtt: $protocol internal/protocol/mqtt/packet internal/machine/clock internal/config
    internal/cluster/versions internal/definitions/mqttsession internal/broker/transfer internal/mgmt
    internal/mgmt/admin internal/mgmt/clients internal/mgmt/messages internal/mgmt/queues internal/mgmt/rest
    internal/mgmt/view internal/observability/metrics internal/protocol/mqtt/settings internal/protocol/mqtt/state
    internal/protocol/plugin mirror internal/broker/clientid internal/broker/connection internal/broker/args
    internal/container internal/mgmt/diagnosis internal/limits/quota internal/mgmt/groups internal/mgmt/statistics
internal/protocol/mqtt/packet:
internal/protocol/mqtt/settings: internal/config
internal/protocol/mqtt/state: amqp exchange internal/auth internal/broker internal/broker/catalog
    internal/broker/dispatch internal/broker/transfer internal/broker/transfer/wire internal/cluster/versions
    internal/container internal/definitions/mqttsession internal/limits/backpressure internal/limits/budget
    internal/machine/clock internal/observability/logging internal/observability/lograte internal/protocol
    internal/protocol/mqtt/settings internal/store queue queue/dedup queue/system queue/table
    internal/broker/admission internal/broker/connection
internal/definitions/mqttsession: amqp exchange
internal/protocol/rabbitstream: $protocol internal/protocol/rabbitstream/wire queue/stream queue/stream/chunk
    internal/config internal/protocol/plugin internal/broker/connection internal/broker/totals internal/container
internal/protocol/rabbitstream/wire: amqp queue/stream/chunk
internal/protocol/stomp: $protocol internal/cluster/versions internal/mgmt internal/mgmt/clients internal/mgmt/rest
    internal/mgmt/view internal/protocol/plugin internal/protocol/stomp/settings internal/broker/connection
    internal/broker/commit internal/broker/reply internal/container internal/mgmt/messages
internal/protocol/stomp/settings: internal/config
internal/protocol/kafka: $protocol internal/machine/clock internal/cluster/versions internal/definitions/topicconfig
    internal/protocol/kafka/groups queue/stream queue/stream/chunk queue/stream/recordbatch internal/broker/topic
    internal/broker/transfer internal/broker/transfer/wire internal/mgmt internal/mgmt/messages internal/mgmt/rest
    internal/mgmt/view internal/observability/metrics internal/protocol/kafka/settings internal/protocol/plugin
    internal/mgmt/diagnosis
    internal/broker/connection internal/definitions/term internal/container internal/mgmt/groups
internal/definitions/topicconfig: amqp internal/definitions/term
internal/observability/otlp: amqp exchange internal/observability/lograte internal/observability/trace
internal/observability/metrics/health:
internal/observability/metrics: internal/mgmt/rest
    $leaves $parts internal/broker internal/broker/alarm internal/mgmt/diagnosis
    internal/broker/connection internal/broker/totals internal/broker/transfer internal/broker/inspect
    internal/mgmt/groups

internal/mgmt: internal/auth internal/auth/oauth internal/broker internal/config internal/mgmt/admin
    internal/mgmt/clients internal/mgmt/control internal/mgmt/login internal/mgmt/messages internal/mgmt/operations
    internal/mgmt/queues internal/mgmt/rest internal/mgmt/routing internal/mgmt/status internal/mgmt/ui
    internal/store/scrub internal/mgmt/backups internal/broker/transfer internal/mgmt/topics internal/mgmt/payload
    internal/mgmt/groups
$handlers: $leaves $parts internal/broker internal/mgmt/rest internal/mgmt/statistics internal/mgmt/view
internal/mgmt/admin: $handlers internal/mgmt/clients internal/broker/transfer internal/broker/args
    internal/broker/inspect
internal/mgmt/backups: $handlers internal/broker/transfer
internal/mgmt/backups/schedule: $handlers internal/broker/transfer internal/mgmt/client internal/mqctl/backup
internal/mgmt/groups: $handlers internal/broker/inspect internal/broker/topic internal/broker/totals internal/container
    internal/mgmt/client queue/stream/chunk
internal/mgmt/topics: $handlers internal/broker/topic internal/mgmt/queues
internal/mgmt/payload: internal/config
internal/mgmt/clients: $handlers amqp/amqp10 internal/broker/connection
internal/mgmt/diagnosis: $handlers internal/broker/alarm queue/stream/chunk queue/system internal/broker/connection
    internal/broker/totals internal/broker/inspect internal/broker/transfer internal/mgmt/groups
internal/mgmt/messages: $handlers internal/broker/inspect internal/mgmt/clients queue/stream queue/stream/chunk
    queue/system amqp/amqp10 internal/broker/connection internal/container internal/broker/admission
    internal/broker/topic internal/broker/totals internal/broker/tap internal/mgmt/topics internal/mgmt/groups
    internal/mgmt/payload
internal/mgmt/operations: $handlers internal/broker/alarm internal/broker/quarantine
internal/mgmt/queues: $handlers internal/mgmt/clients internal/broker/totals internal/broker/alter internal/broker/topic
internal/mgmt/routing: $handlers internal/mgmt/graph internal/broker/inspect internal/mgmt/queues
internal/mgmt/status: $handlers internal/broker/inspect internal/mgmt/clients internal/broker/totals
    internal/broker/admission
internal/mgmt/login: internal/auth internal/auth/oauth internal/broker internal/machine/clock internal/config
    internal/observability/logging internal/mgmt/rest internal/mgmt/view internal/limits/preauth internal/broker/totals
internal/mgmt/control: internal/mgmt/rest internal/mgmt/view
internal/mgmt/rest: amqp internal/auth internal/broker internal/config internal/definitions/parameter
    internal/observability/logging internal/mgmt/statistics internal/mgmt/view internal/limits/preauth
    internal/definitions/term internal/store/integrity internal/container internal/machine/panics internal/broker/totals
    internal/observability/lograte internal/limits/fair
internal/mgmt/statistics: internal/machine/clock internal/config internal/mgmt/view internal/observability/stats

federation: $leaves $parts internal/broker
shovel: $leaves $parts amqp/amqp10 internal/broker

internal/mqctl/backup: internal/mqctl/backup/bucket internal/broker/transfer/wire internal/definitions
    internal/definitions/parameter internal/definitions/mqttsession internal/mgmt/client queue/stream/chunk
    internal/broker/catalog
internal/mqctl/backup/bucket:
internal/broker/transfer/wire: internal/broker/catalog
internal/broker/mismatch: internal/broker/args internal/definitions/policy internal/definitions/term
    internal/machine/clock internal/observability/cmdline queue
internal/broker/history: amqp exchange internal/limits/budget internal/container
internal/broker/quarantine: amqp internal/broker/catalog internal/broker/dispatch internal/broker/rawlog internal/store
    queue queue/system
internal/broker/logs: internal/broker/catalog internal/broker/quarantine internal/broker/rawlog internal/machine
    internal/store internal/store/integrity mirror queue
internal/broker/losses: exchange internal/broker internal/store/integrity
internal/broker/pools: amqp internal/broker/alarm internal/limits/budget internal/limits/preauth queue
internal/broker/event: amqp exchange internal/broker/connection internal/definitions/policy internal/definitions/term
    queue
internal/broker/transfer: amqp exchange internal/broker internal/broker/dispatch internal/broker/rawlog
    internal/broker/transfer/wire internal/definitions internal/machine/clock queue queue/system internal/auth
    internal/broker/args internal/broker/catalog internal/cluster/versions internal/container
    internal/definitions/parameter internal/definitions/policy internal/definitions/term internal/store
internal/broker/topic: amqp exchange internal/auth internal/broker internal/definitions/topicconfig queue
internal/broker/totals: internal/broker/connection internal/machine/clock internal/observability/stats queue
    internal/container
internal/broker/brokertest: amqp exchange internal/broker internal/cluster/versions internal/store
    internal/store/storetest queue internal/broker/connection internal/broker/logs

internal/mgmt/view: amqp amqp/amqp10
internal/mgmt/graph: amqp exchange internal/container
internal/mgmt/ui:
internal/mgmt/socket:
internal/mgmt/client: internal/mgmt/socket

internal/broker/inspect: amqp selector exchange queue internal/store internal/definitions/term
    internal/observability/trace internal/broker internal/broker/dispatch queue/deadletter internal/broker/connection
    internal/auth internal/definitions/policy internal/machine/clock queue/system internal/broker/admission
    internal/limits/fair
internal/broker/tap: amqp exchange
internal/broker/partitions: queue
internal/broker/past: amqp exchange internal/broker/fields internal/broker/transfer/wire
internal/broker: $leaves $parts internal/broker/partitions internal/broker/past
    internal/broker/alarm internal/broker/args internal/broker/dispatch
    internal/broker/catalog internal/broker/fields queue/record queue/stream queue/system queue/table internal/container
    internal/broker/clientid internal/broker/connection internal/broker/event internal/broker/pools
    internal/broker/totals internal/broker/logs internal/broker/quarantine internal/broker/history
    internal/broker/mismatch internal/broker/reply internal/broker/admission internal/broker/announce
    queue/stream/chunk internal/broker/tap
internal/broker/announce: amqp internal/broker/fields internal/machine/pulse mirror
internal/broker/catalog: internal/store/integrity internal/machine
internal/broker/connection: amqp exchange internal/auth internal/observability/stats internal/observability/trace queue
internal/broker/commit: amqp exchange internal/broker internal/broker/catalog internal/broker/dispatch
    internal/cluster/versions internal/store queue queue/system internal/machine/pulse
internal/broker/clientid: amqp internal/broker/connection internal/broker/fields internal/machine/clock mirror
    internal/container
internal/broker/rawlog: amqp queue queue/record mirror internal/store internal/broker/transfer/wire
internal/broker/reply: amqp mirror
internal/broker/admission: amqp internal/auth internal/broker/alarm internal/container internal/limits/quota
internal/broker/alarm: amqp internal/limits/budget
internal/broker/alter: amqp internal/auth internal/broker internal/broker/args internal/broker/connection
    internal/machine/clock queue
internal/broker/fields: amqp internal/auth
internal/broker/args: exchange
    amqp selector queue mirror internal/store internal/definitions/term internal/definitions/policy
    internal/definitions/topicconfig exchange
internal/broker/dispatch: amqp queue internal/store
internal/transport: amqp queue internal/auth internal/observability/logging internal/machine/pulse
    internal/machine/socket internal/store internal/machine/clock internal/limits/budget internal/limits/preauth
    internal/machine internal/container internal/machine/panics internal/machine/sysmon
internal/cluster/consensus: $leaves mirror internal/cluster internal/cluster/consensus/kv internal/machine/longlock
internal/cluster/consensus/kv: internal/machine
internal/cluster/remote: $leaves queue internal/cluster

exchange: $leaves internal/container
queue: $leaves queue/stream/chunk internal/container queue/internal/seqset queue/internal/timewheel
    queue/internal/changelog queue/internal/inflight queue/dedup queue/deadletter queue/record amqp/amqp10
mirror: $leaves internal/container
internal/cluster: $leaves internal/container
internal/auth: $leaves internal/container internal/observability/logging
internal/store/scrub: $leaves
internal/observability/logging: $leaves
internal/definitions/policy: $leaves

internal/auth/ldap: internal/auth internal/config internal/config/query internal/definitions/pattern
internal/auth/oauth: internal/auth internal/config internal/machine/pulse internal/definitions/term
internal/auth/httpauth: internal/auth internal/config
internal/config/query: internal/config/erlang internal/definitions/pattern
internal/config/all: internal/protocol/amqp1/settings internal/protocol/kafka/settings internal/protocol/mqtt/settings
    internal/protocol/rocketmq/settings internal/protocol/stomp/settings

amqp:
internal/machine/panics:
internal/observability/cmdline:
selector: amqp amqp/amqp10
amqp/amqp10: amqp
internal/store: amqp internal/limits/backpressure internal/machine internal/container internal/machine/pulse
    internal/machine/sysmon
internal/store/storetest: internal/machine
internal/store/ram: internal/store internal/machine
mirror/replica: amqp internal/store internal/store/ram internal/machine/workers mirror queue queue/stream
    queue/stream/chunk queue/record internal/store/integrity internal/container
queue/logtest: amqp internal/store internal/observability/trace queue
queue/table: amqp internal/container internal/machine/clock queue
queue/queuetest: amqp internal/limits/budget internal/store internal/store/storetest internal/observability/trace queue
    queue/rpc queue/rpc/rpctest queue/stream queue/stream/chunk internal/cluster/versions queue/fakelog
queue/deadletter: amqp amqp/amqp10
queue/record: amqp internal/store
queue/rpc: amqp
queue/rpc/rpctest: amqp queue/rpc
queue/stream: amqp selector internal/limits/backpressure internal/machine/clock internal/store internal/definitions/term
    internal/observability/trace queue queue/record queue/rpc queue/stream/chunk queue/stream/recordbatch
    internal/container
queue/stream/chunk: amqp amqp/amqp10 queue/internal/seqset queue/stream/recordbatch
queue/stream/recordbatch:
internal/protocol/kafka/groups: amqp internal/limits/budget internal/machine/clock queue queue/table internal/auth
    internal/broker internal/broker/topic internal/broker/transfer internal/broker/transfer/wire
    internal/cluster/versions internal/observability/logging internal/observability/lograte internal/container
    internal/broker/admission queue/stream/chunk
internal/protocol/kafka/settings: internal/config
internal/protocol/rocketmq: $protocol internal/broker/connection internal/broker/reply internal/broker/topic
    internal/broker/transfer internal/broker/transfer/wire internal/cluster/versions internal/machine/clock
    internal/mgmt internal/mgmt/groups internal/mgmt/rest internal/protocol/plugin internal/protocol/rocketmq/groups
    internal/protocol/rocketmq/settings queue/stream queue/stream/chunk queue/stream/recordbatch queue/system selector
    internal/mgmt/diagnosis internal/observability/metrics internal/container internal/limits/fair
    internal/machine/pulse
internal/protocol/rocketmq/groups: amqp internal/broker internal/broker/topic internal/broker/transfer
    internal/broker/transfer/wire internal/cluster/versions internal/limits/budget internal/machine/pulse queue
    queue/dedup queue/system queue/table internal/container
internal/protocol/rocketmq/settings: internal/config
internal/test/rocketmqclient: internal/test/wait internal/test/bubble
queue/system: amqp internal/limits/backpressure internal/limits/budget internal/machine/clock internal/store
    internal/observability/trace queue queue/internal/changelog internal/container queue/dedup queue/internal/timewheel
queue/internal/changelog: internal/store
internal/container:
queue/dedup: amqp internal/store queue/internal/changelog queue/internal/seqset internal/container
queue/fakelog: amqp internal/store
queue/internal/inflight: amqp internal/container
queue/internal/seqset: amqp internal/container
queue/internal/timewheel: internal/container
internal/config: internal/definitions/pattern internal/config/secret internal/config/erlang internal/config/query
    internal/config/keyfile internal/container internal/definitions/term
internal/config/keyfile:
internal/config/secret: internal/config/erlang
internal/config/erlang:
internal/definitions/parameter: selector internal/definitions/term
internal/definitions: internal/definitions/term internal/definitions/parameter
internal/link: amqp amqp/amqp10 selector internal/definitions/parameter internal/config/keyfile internal/limits/budget
    internal/machine internal/machine/pulse
internal/definitions/ignored: internal/definitions/term
internal/definitions/pattern:
internal/observability/trace: amqp internal/machine/clock internal/definitions/parameter internal/definitions/pattern
    internal/container
internal/definitions/term: amqp
internal/cluster/versions: amqp
internal/observability/stats: amqp
internal/machine/socket:
internal/machine/heap:
internal/observability/stats/process:
internal/limits/backpressure:
internal/limits/fair: internal/container
internal/machine/clock:
internal/limits/budget: internal/observability/lograte
internal/limits/quota: internal/definitions/parameter internal/machine/pulse
internal/observability/lograte:
internal/store/integrity: internal/machine/pulse
internal/limits/preauth: internal/limits/budget internal/observability/lograte internal/machine/pulse
internal/machine/pulse:
internal/machine: internal/machine/sysmon
internal/machine/sysmon:
internal/machine/workers: internal/machine/sysmon
internal/machine/longlock:
internal/config/rabbitmq: internal/config/erlang

internal/test/streamclient: internal/config internal/protocol/rabbitstream/wire internal/test/wait internal/test/bubble

# The simulation. Its workloads know nothing of the broker.
internal/sim: internal/node internal/config internal/observability/logging internal/machine internal/mqctl/backup
    internal/mgmt/client internal/broker internal/sim/history internal/sim/simdisk internal/sim/simnet
    internal/sim/workload
internal/sim/workload: internal/sim/history internal/test/rocketmqclient
internal/sim/history:
internal/sim/simdisk: internal/machine
internal/sim/simnet:

# Tools. They speak the protocol and know nothing of the broker.
amqp/gen:
amqp/amqp10/gen:
examples/shop:
examples/patterns:
internal/mqctl/perf: amqp internal/protocol/rabbitstream/wire
internal/mqctl/migrate: internal/definitions/topicconfig queue/stream/recordbatch
    amqp/amqp10 internal/definitions/ignored internal/link internal/mgmt/client exchange
    internal/definitions/mqttsession internal/machine
internal/test/bench: amqp internal/mqctl/perf internal/test/freeport internal/test/bench/everyday internal/container
internal/test/bench/everyday: internal/test/mqttclient
internal/test/conformance: amqp internal/test/freeport internal/test/long internal/test/program
    internal/definitions/term
internal/test/interop:
internal/test/script:
internal/test/bubble: internal/machine internal/sim/simnet
internal/test/sessionclient: internal/test/bubble
internal/test/mqttclient:
internal/test/needs:
internal/test/codeblock:
internal/test/leak:
internal/test/redelivery:
internal/test/alteration:
internal/test/program:
internal/test/formats: internal/test/program internal/cluster/versions
internal/test/lastrelease: internal/test/program
internal/test/workload: internal/test/bubble
internal/test/kafkaload: internal/test/wait
internal/test/long:
internal/test/mutant:
internal/test/replay:
internal/test/freeport:
internal/cluster/kube:
internal/test/hosts:
internal/test/wait:
internal/test/suite:
internal/test/linktest: amqp amqp/amqp10 internal/link internal/config internal/test/conformance internal/test/freeport
    internal/test/leak internal/test/long internal/observability/logging internal/mgmt/client internal/node
    internal/test/wait internal/machine
internal/test/crash:
internal/test/effects:
internal/test/greedy:
internal/test/torture:

internal/test/streamwire:
internal/test/kafkarequest: internal/test/wait internal/test/bubble
internal/test/providers: internal/config internal/test/freeport

# The second module. Its tests run the programs, and do not link the broker.
tools/image: tools/internal/release
tools/dist: tools/internal/release
tools/internal/release:
tools/internal/testbroker: internal/test/freeport internal/test/program internal/test/wait
`

// drawn has the packages that each package may import.
var drawn = parsePicture()

func parsePicture() map[string][]string {
	rows, groups := map[string][]string{}, map[string][]string{}
	for line := range strings.Lines(strings.ReplaceAll(picture, "\n    ", " ")) {
		from, imports, ok := strings.Cut(line, ":")
		if !ok || strings.HasPrefix(from, "#") {
			continue
		}
		var allowed []string
		for name := range strings.FieldsSeq(imports) {
			if group, ok := groups[name]; ok {
				allowed = append(allowed, group...)
			} else {
				allowed = append(allowed, name)
			}
		}
		if strings.HasPrefix(from, "$") {
			groups[from] = allowed
		} else {
			rows[from] = allowed
		}
	}
	return rows
}

// Every import of one of Warren's packages by another is a line of the picture.
func TestImportsAreDrawn(t *testing.T) {
	for _, p := range packages(t) {
		if len(p.imports) == 0 && len(p.files) == 0 {
			continue // only tests
		}
		allowed, ok := drawn[p.dir]
		if !ok {
			t.Errorf("%s is not in the picture: add it in deps_test.go, with what it may import", p.dir)
			continue
		}
		for to, file := range p.imports {
			if !slices.Contains(allowed, to) {
				t.Errorf("no line is drawn from %s to %s (%s)", p.dir, to, file)
			}
		}
	}
}

// The picture's arrows point down: following them never leads back.
func TestPictureHasNoCycle(t *testing.T) {
	checked := map[string]bool{}
	var below func(p string, seen []string)
	below = func(p string, seen []string) {
		if checked[p] {
			return
		}
		if slices.Contains(seen, p) {
			t.Fatalf("the picture leads back to %s: %s", p, strings.Join(seen, " → "))
		}
		for _, q := range drawn[p] {
			if _, ok := drawn[q]; !ok {
				t.Errorf("%s may import %s, which is not in the picture", p, q)
			}
			below(q, append(slices.Clip(seen), p))
		}
		checked[p] = true
	}
	for p := range drawn {
		below(p, nil)
	}
}

// A pkg is one directory with Go files.
type pkg struct {
	dir     string            // below the root, with slashes
	fset    *token.FileSet    // has the names of files and tests
	files   []*ast.File       // without tests
	tests   []*ast.File       // _test.go
	imports map[string]string // Warren's packages that files import, and the file that does
}

// packages parses imports and package comments of all of Warren. Folders called testdata, and what git ignores at the
// root, are not part of it.
func packages(t *testing.T) []*pkg {
	t.Helper()
	byDir := map[string]*pkg{}
	var out []*pkg
	fset := token.NewFileSet()
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := path.Base(name)
		if d.IsDir() {
			if name != "." && (strings.HasPrefix(base, ".") || base == "testdata" || name == "bin" || name == "data") {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(base, ".go") {
			return nil
		}
		f, err := parser.ParseFile(fset, name, nil, parser.ImportsOnly|parser.ParseComments)
		if err != nil {
			return err
		}
		p := byDir[path.Dir(name)]
		if p == nil {
			p = &pkg{dir: path.Dir(name), fset: fset, imports: map[string]string{}}
			byDir[p.dir] = p
			out = append(out, p)
		}
		if strings.HasSuffix(base, "_test.go") {
			p.tests = append(p.tests, f)
			return nil
		}
		p.files = append(p.files, f)
		for _, i := range f.Imports {
			if to, ok := strings.CutPrefix(strings.Trim(i.Path.Value, `"`), module); ok {
				p.imports[to] = name
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
