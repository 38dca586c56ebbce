package main

// processChanges let one bubble stand for several processes, which can be frozen and have wall clocks of their own.
// They are for a program that runs a single bubble and never collects garbage. See docs/decisions/0047-simulation.md.
var processChanges = []change{
	{"runtime/synctest.go", "var bubbleGen ", `
		type Process struct {
			frozen bool
			stalls uint64
			parked gQueue
			ahead  int64
			locals map[any]any
		}

		func (p *Process) Go(f func()) {
			own := getg().process
			getg().process = p
			go f()
			getg().process = own
		}

		func (p *Process) SetFrozen(frozen bool) {
			p.frozen = frozen
			for !frozen && !p.parked.empty() { goready(p.parked.pop(), 0) }
		}

		func (p *Process) SetStalls(oneIn uint64) {
			p.stalls = oneIn
			p.SetFrozen(p.frozen)
		}

		func (p *Process) parks() bool {
			if p.frozen || p.stalls == 0 { return p.frozen }
			bubbleDraws++
			return bubbleHash(bubbleDraws)%p.stalls == 0
		}

		func (p *Process) SetClock(ahead int64) { p.ahead = ahead }

		// ProcessLocal returns the calling process's copy of a global variable. init may be nil.
		func ProcessLocal[T any](global *T, init func(*T)) *T {
			locals := processLocals()
			if locals == nil { return global }
			local, ok := locals[global].(*T)
			if !ok {
				local = new(T)
				locals[global] = local
				if init != nil { init(local) }
			}
			return local
		}

		//go:noinline
		func processLocals() map[any]any {
			p := getg().process
			if p == nil { return nil }
			if p.locals == nil { p.locals = map[any]any{} }
			return p.locals
		}

		func SeedBubble(seed uint64) { bubbleDraws = seed << 32 }

		const simulationBegins = 1798761600 // 2027-01-01

		var bubbleGen `},
	{"./internal/sim/process.go", "\npackage sim\n", `
		package sim
		import "runtime"
		func init() { newProcess, seedScheduler = func() process { return new(runtime.Process) }, runtime.SeedBubble }
	`},

	// A goroutine and a timer belong to the process that has made them.
	{"runtime/runtime2.go", "bubble  *synctestBubble", "bubble *synctestBubble; process *Process"},
	{"runtime/proc.go", "newg.bubble = callergp.bubble",
		"newg.bubble, newg.process = callergp.bubble, callergp.process"},
	{"runtime/proc.go", "gp.bubble = nil", "gp.bubble, gp.process = nil, nil"},
	{"runtime/time.go", "\tisFake bool ", "process *Process; isFake bool "},
	{"runtime/time.go", "t := new(timeTimer)", "t := new(timeTimer); t.process = getg().process"},
	{"runtime/time.go", "gp.bubble = bubble", "gp.bubble, gp.process = bubble, t.process"},
	{"runtime/time.go", "gp.bubble = nil", "gp.bubble, gp.process = nil, nil"},

	// A frozen or stalled goroutine does not run. Time passes meanwhile, and while a goroutine waits for a mutex.
	{"runtime/proc.go", "\tif sched.disable.user && !schedEnabled(gp) {\n\t\t// Scheduling", `
		if p := gp.process; p != nil && p.parks() {
			p.parked.pushBack(gp)
			casGToWaiting(gp, _Grunnable, waitReasonSleep)
			goto top
		}
		if sched.disable.user && !schedEnabled(gp) { //`},
	{"runtime/runtime2.go", "isIdleInSynctest = [len(waitReasonStrings)]bool{",
		`isIdleInSynctest = [len(waitReasonStrings)]bool{
		waitReasonSyncMutexLock: true, waitReasonSyncRWMutexLock: true, waitReasonSyncRWMutexRLock: true,`},

	// The seed chooses whether a goroutine that wakes up runs next or last.
	{"runtime/proc.go", "gp.bubble == nil && gomaxprocs == 1", "gp.bubble == nil || next && runsLast()"},
	{"runtime/rand.go", "var bubbleDraws uint64", `var bubbleDraws, initDraws uint64
		func runsLast() bool { bubbleDraws++; return bubbleHash(bubbleDraws)&1 == 0 }`},
	// A select starts its timers in the order of their addresses. That also decides when a stopped timer leaves the
	// heap, and so whether a reset starts it anew. So a timer draws its rank only once.
	{"runtime/time.go", "bubbleDraws++; t.rand = uint32(bubbleHash(bubbleDraws))",
		"if t.rand == 0 { bubbleDraws++; t.rand = uint32(bubbleHash(bubbleDraws)) }"},
	{"runtime/time.go", "t := new(timeTimer)", "t := new(timeTimer); t.rand = uint32(bubbleRand())"},
	{"math/rand/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.bubbleRand"},

	// Times have a monotonic reading, so that the wall clock can jump. The initialisers of packages, which run on
	// goroutine 1, get the same time and the same random numbers in each run.
	{"runtime/synctest.go", "bubble.now = synctestBaseTime", "bubble.now = simulationBegins * 1e9"},
	{"runtime/time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64) {",
		`func time_runtimeNow() (sec int64, nsec int32, mono int64) {
		if gp := getg(); gp.goid == 1 {
			return simulationBegins, 0, simulationBegins * 1e9
		} else if gp.bubble != nil {
			wall := gp.bubble.now
			if gp.process != nil { wall += gp.process.ahead }
			return wall / 1e9, int32(wall % 1e9), gp.bubble.now
		}`},
	{"runtime/rand.go", "\nfunc rand() uint64 {", `
func rand() uint64 {
		if getg().goid == 1 { initDraws++; return bubbleHash(initDraws) }`},

	// Addresses vary between runs. So a map hashes a number that the address has got at its first use as a key.
	{"runtime/synctest.go", "GC()\n\t\tGC()", ""}, // no address is used twice
	{"runtime/malloc.go", "randomizeHeapBase = goexperiment", "randomizeHeapBase = false && goexperiment"},
	{"runtime/proc.go", "\t// World is effectively started now", "maps.Heap = uintptr(unsafe.Pointer(allp[0]))\n//"},
	{mapKeys, "\t// Install AES hash algorithms", "return\n//"},
	{mapHashes, "\tseed ^= hashkey[0]\n", `
		if s > 8 && s%8 != 0 { // the last word would overlap a part of an address
			return memHashFallback(add(p, s&^7), memHashFallback(p, seed, s&^7), s%8)
		}
		seed ^= hashkey[0]
	`},
	{mapHashes, "a := uintptr(k)\n\treturn mix(m5^8", "a := numbered(uintptr(k))\n\treturn mix(m5^8"},
	{mapHashes, "return uintptr(readUnaligned64(p))\n}", `return numbered(uintptr(readUnaligned64(p))) }

		func numbered(word uintptr) uintptr {
			if word>>33 != Heap>>33 || Heap == 0 { return word }
			for i := mix(word, m5); ; i++ {
				slot := &addresses[i%uintptr(len(addresses))]
				if slot.address == 0 {
					if addressCount++; addressCount == uintptr(len(addresses)) { fatal("too many addresses in maps") }
					slot.address, slot.number = word, addressCount
				}
				if slot.address == word { return slot.number }
			}
		}

		var Heap uintptr // an address near its start
		var addresses [1 << 19]struct{ address, number uintptr }
		var addressCount uintptr`},
	// Inode numbers vary too. A node stores one, and so its files would differ.
	{"./internal/cluster/consensus/log.go", "return info.Sys().(*syscall.Stat_t).Ino\n}", `
			real := info.Sys().(*syscall.Stat_t).Ino
			if inodes[real] == 0 { inodes[real] = uint64(len(inodes)) + 1 }
			return inodes[real]
		}

		var inodes = map[uint64]uint64{}`},
	// A heap that only grows costs far fewer page faults with huge pages.
	{"runtime/mem_linux.go", "\t// Disable huge pages if the GODEBUG", "sysHugePageOS(v, n)\n//"},

	// Each process has its own copy of Warren's global state. The real process's memory is not that of a node.
	{"./internal/machine/clock/clock.go", "import (", "import (\n\"runtime\""},
	{"./internal/machine/clock/clock.go", "return &process",
		"return runtime.ProcessLocal(&process, func(c *clock) { c.start = time.Now() })"},
	{"./internal/cluster/identity.go", "import (", "import (\n\"runtime\""},
	{"./internal/cluster/identity.go", "updating.Lock()",
		"updating := runtime.ProcessLocal(&updating, nil); updating.Lock()"},
	{"./queue/proxy.go", "import (", "import (\n\"runtime\""},
	{"./queue/proxy.go", "= rpcSessions.", "= runtime.ProcessLocal(&rpcSessions, nil)."},
	{"./internal/broker/alarm/alarm.go", "func memoryInUse() int64 {", "func memoryInUse() int64 { return 1 << 20;"},
	{"./internal/observability/stats/process/process.go", "u := Usage{Goroutines: runtime.NumGoroutine()}",
		"u := Usage{Goroutines: runtime.NumGoroutine()}; return Usage{}"},
}
