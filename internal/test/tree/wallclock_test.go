package tree

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/needs"
)

// onWallClock lists the tests that start a node in their own process, and outside a bubble. For each reason it has
// folders, which end with a colon, and their tests without "Test". A star stands for all tests of a folder.
var onWallClock = map[string]string{
	"kernel: ports, socket buffers, resets, raw reads, sendfile, descriptors or the operator's Unix socket": `
		internal/mqctl: *
		internal/mgmt: FixedOperatorPolicies LargeRequestsTakeTurns LoopbackUser Socket TLS UnreadGetLosesNothing
		internal/mgmt/diagnosis: ClientNotReading FileDescriptors
		internal/node: ManagementComesLast PauseMinority PreflightOfFolder PreflightOfMember StartAndClose StartFaults
			StopAndStartApp StreamAddressesInCluster StreamListeners StreamWithoutMajority
			TLSExternal TLSPeerVerification TLSSilentClient TLSVersions
		internal/protocol/kafka: Addresses NodesAreMissing ProducerWithoutAcksMayHangUp UsersTakeTurnsToUnpack
			ProducerWithoutAcksMayHangUpUnderARate AbandonedRequestChangesNoTransaction OnlyTheCoordinatorLists
		internal/protocol/mqtt: AlarmDefersALargePublish
		internal/protocol/rocketmq: LargeFirstRequest UnreadPulls
		internal/protocol/stomp: AnonymousClientFromAnotherMachine SubscriberThatDoesNotRead
		internal/test/streamwire: *
		warrentest: *`,
	"kernel: another process, or the system's clock": `
		internal/test/badinput: *
		internal/node: AtomicCommitsSurviveKills CleanShutdownUsesUpNoDelivery Kill KillDuringChanges WallClockJumps`,
	"a measurement of time or memory": `
		internal/protocol/amqp1: NoAllocationPerMessage
		internal/protocol/kafka: RequestsTakeBoundedMemory
		internal/protocol/mqtt: NoAllocationPerMessage
		internal/protocol/stomp: NoAllocationPerMessage
		internal/test/alteration: Pauses`,
	"an outside program, or a back end for logins": `
		examples/monitoring: Monitoring
		internal/mqctl/backup: ObjectStore
		internal/mgmt: RabbitMQAdmin RabbitMQAdmin2 RabbitMQKindsOfDefinitions Spans
		internal/mgmt/diagnosis: LoginBackend
		internal/protocol/kafka: Tokens
		internal/test/logins: *`,
	"an outside client: franz-go waits while it holds a sync.Mutex, which stops a bubble's clock": `
		internal/protocol/kafka: CompactionInACluster CompactionOfMessagesFromElsewhere ConsumersShareATopic
			DeadLettersKeepTheirKeys KafkaToAMQPAndBack SameKeySamePartition StreamProtocol SubscriptionRetriesARecord
			GroupChangesItsProtocol
		internal/protocol/rocketmq: Backlog
		internal/mqctl/migrate: FromKafka MissingRecordsFailTheComparison`,
	"the scheduler: the test holds a sync.Mutex of the node, or races with work that takes no simulated time": `
		internal/cluster/consensus: LeaseOfBusyNode
		internal/node: ConversionWatchesDiskSpace PauseBeforeResumption StopWhileReloading`,
}

var (
	startsNode   = regexp.MustCompile(`^(node\.Start(Stopped)?|(ephemeral|warrentest)\.Start|consensus\.Open)$`)
	startsBubble = regexp.MustCompile(`^bubble\.(Run|RunAlone|Subtest)$`)
)

// A test that starts nodes in its own process runs in a bubble, unless it has a reason.
func TestNodesStartInBubbles(t *testing.T) {
	needs.AllProtocols(t)
	needed := map[string]bool{} // by folder and test
	for _, list := range onWallClock {
		var dir string
		for name := range strings.FieldsSeq(list) {
			if strings.HasSuffix(name, ":") {
				dir = name
			} else {
				needed[dir+" Test"+name] = false
			}
		}
	}
	for _, p := range packages(t) {
		for _, test := range wallClockTests(t, p) {
			name := p.dir + ": Test*"
			if _, ok := needed[name]; !ok {
				name = p.dir + ": " + test
			}
			if _, ok := needed[name]; !ok {
				t.Errorf("%s starts a node on the wall clock: use bubble.Run, or list it with a reason", name)
			}
			needed[name] = true
		}
	}
	for name, is := range needed {
		if !is {
			t.Errorf("%s starts no node on the wall clock any more: take it off the list", name)
		}
	}
}

// wallClockTests returns the tests that start a node, but no bubble. It follows calls within the package's test files,
// by their names alone.
func wallClockTests(t *testing.T, p *pkg) (tests []string) {
	callers := map[string][]string{} // by function
	for _, head := range p.tests {
		whole, err := parser.ParseFile(token.NewFileSet(), p.fset.File(head.Package).Name(), nil,
			parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range whole.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				name := "." + f.Name.Name
				if f.Recv == nil {
					name = whole.Name.Name + name
				}
				for _, called := range calls(whole.Name.Name, f) {
					callers[called] = append(callers[called], name)
				}
			}
		}
	}
	inBubble := reaching(startsBubble, callers)
	for name := range reaching(startsNode, callers) {
		_, test, _ := strings.Cut(name, ".")
		if strings.HasPrefix(test, "Test") && test != "TestMain" && !inBubble[name] {
			tests = append(tests, test)
		}
	}
	return tests
}

// reaching returns the functions that directly or indirectly call a function whose name matches.
func reaching(pattern *regexp.Regexp, callers map[string][]string) map[string]bool {
	found := map[string]bool{}
	var visit func(called string)
	visit = func(called string) {
		for _, caller := range callers[called] {
			if !found[caller] {
				found[caller] = true
				visit(caller)
			}
		}
	}
	for called := range callers {
		if pattern.MatchString(called) {
			visit(called)
		}
	}
	return found
}

// calls returns what a function of the package own may call: "package.Function" and ".Method".
func calls(own string, f *ast.FuncDecl) (names []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		switch called := call.Fun.(type) {
		case *ast.Ident:
			names = append(names, own+"."+called.Name)
		case *ast.SelectorExpr:
			names = append(names, "."+called.Sel.Name)
			if x, ok := called.X.(*ast.Ident); ok {
				names = append(names, x.Name+"."+called.Sel.Name)
			}
		}
		return true
	})
	return names
}
