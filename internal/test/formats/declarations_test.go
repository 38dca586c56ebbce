package formats

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// A declaration defines a format if one of these rules says so, unless it is in excluded:
//
//   - It is in included.
//   - It is a function that uses one of encoders.
//   - It is a block of constants that are numbered with iota, or that are characters: kinds and flags.
//   - It is a type with tags for JSON.
//   - It is a constant, other than a duration, that any of these uses in the same package.
//
// So new code is covered by default. The tables have folders, files, and declarations as folder.Name.

var encoders = strings.Fields(`binary gob Marshal Unmarshal Cursor Codec codec coder newCommand readUvarints pack unpack
	WriteState`)

// included are formats that the other rules miss.
var included = strings.Fields(`
	amqp/annotations.go queue/stream.NoRoomForName
	internal/broker/catalog.appendLine internal/broker/catalog.parseLine internal/broker/catalog.KindPartition
	internal/broker/catalog.KindQueue internal/broker/catalog.KindStream internal/broker/catalog.KindSubscription
	internal/broker/catalog.KindDelayed internal/broker/catalog.KindIDs internal/broker/catalog.KindTransactions
	internal/node.streamEndpoints mirror/replica/frame.go queue/internal/dedup/record.go queue/stream/chunk/trailer.go
	queue/stream/chunk/history.go
	internal/broker/change.go internal/broker/fields internal/cluster.checksumFormat
	internal/cluster/consensus.registry internal/cluster/consensus.Node internal/cluster/consensus.upgrade
	internal/cluster/consensus.inquiry internal/cluster/consensus.report internal/cluster/consensus.position
	internal/cluster/consensus/decide.go internal/cluster/consensus.state.applyUpgrade
	internal/store/kind.go internal/store/record.go internal/versions.Program
	mirror/wire.go mirror/tablewire.go queue/record/record.go queue/rpc/message.go queue/rpc/write.go
` + /* A node that lacks a row of these tables applies the same definitions differently. */ `
	exchange.kinds queue.types internal/broker/args.queueArguments internal/definitions/policy.keys
`)

// excluded never reaches a data folder or another node, or has a format that others have fixed.
var excluded = strings.Fields(`
	cmd examples tools warrentest federation shovel selector internal/test queue/logtest queue/queuetest
	amqp/gen amqp/amqp10 amqp/frame.go amqp/method.go amqp/methods_gen.go
	exchange/binding.go exchange/headers.go exchange/value.go
	internal/auth internal/config internal/definitions internal/ephemeral internal/link internal/logging
	internal/metrics internal/mgmt internal/migrate internal/perf internal/preauth internal/protocol internal/stats
	internal/backup/bucket internal/term internal/transport internal/budget
	internal/broker/inspect internal/cluster/kube internal/cluster/pods.go
	internal/store/storetest queue/internal/seqset queue/internal/timewheel
	internal/node.defaultGateway internal/versions.Release
` + /* Enumerations that stay in memory. */ `
	internal/broker.noPart internal/broker.notLed internal/cluster/consensus.waiting internal/quota.inMessages
	internal/store.AlarmFailed internal/store.FlushSync internal/store.opWaiting internal/store.taskWait
	mirror.Send mirror.disconnected mirror.kept mirror.serving
	mirror/replica.Found mirror/replica.decided mirror/replica.phaseServing mirror/replica.unlikely
	mirror/replica.unplaced queue.Direct queue.ReadOK queue.ResendsNever queue.absent queue.accepted queue.byTurn
	queue.callGone queue.idle queue.kindPublish queue.rolePlain queue.toPageIn queue.snapshotBegun
	queue/internal/dedup.noLimit queue/stream.forTurn queue/stream.standby queue/system.stepRouted
`)

// A declaration is a function, a type, a variable, a constant, or a block of numbered constants.
type declaration struct {
	file, name string // name has the folder; a block is named after its first constant
	node       ast.Node
	constants  []string // the names that it declares as constants, with the folder
	format     bool     // by the rules that need no table
}

// checksums returns the checksums of the declarations that define formats, by their names. unused are the entries of
// the tables that match nothing.
func checksums(tree fs.FS) (sums map[string]string, unused []string, err error) {
	all, err := declarations(tree)
	entries := map[string]bool{}
	for _, entry := range slices.Concat(included, excluded) {
		_, err := fs.Stat(tree, entry)
		entries[entry] = err == nil
	}
	in := func(table []string, d *declaration) bool {
		return slices.ContainsFunc(table, func(entry string) bool {
			matches := entry == d.name || entry == d.file || strings.HasPrefix(d.file, entry+"/")
			entries[entry] = entries[entry] || matches
			return matches
		})
	}
	var pending []*declaration
	constants := map[string]*declaration{}
	for _, d := range all {
		if out := in(excluded, d); in(included, d) || d.format && !out {
			pending = append(pending, d)
		} else if !out && !slices.Contains(wordsOf(d.node), "time") {
			for _, name := range d.constants {
				constants[name] = d
			}
		}
	}
	sums = map[string]string{}
	for seen := map[*declaration]bool{}; len(pending) > 0; pending = pending[1:] {
		d := pending[0]
		if seen[d] {
			continue
		}
		seen[d] = true
		words := wordsOf(d.node)
		sums[d.name] += fmt.Sprintf("%.4x", sha256.Sum256([]byte(strings.Join(words, " ")))) // init may repeat
		for _, word := range words {
			if c := constants[path.Dir(d.file)+"."+word]; c != nil {
				pending = append(pending, c)
			}
		}
	}
	maps.DeleteFunc(entries, func(_ string, used bool) bool { return used })
	return sums, slices.Sorted(maps.Keys(entries)), err
}

// wordsOf returns the syntax below a node as words, without its layout and the texts of errors.
func wordsOf(root ast.Node) (words []string) {
	ast.Inspect(root, func(n ast.Node) bool {
		word := fmt.Sprintf("%T", n)
		switch n := n.(type) {
		case *ast.Ident:
			word = n.Name
		case *ast.BasicLit:
			word = n.Value
		case *ast.BinaryExpr:
			word += n.Op.String()
		case *ast.UnaryExpr:
			word += n.Op.String()
		case *ast.AssignStmt:
			word += n.Tok.String()
		case *ast.IncDecStmt:
			word += n.Tok.String()
		case *ast.BranchStmt:
			word += n.Tok.String()
		case *ast.CallExpr:
			if f := types.ExprString(n.Fun); f == "errors.New" || strings.HasSuffix(f, ".Errorf") {
				return false
			}
		}
		words = append(words, word)
		return true
	})
	return words
}

// declarations returns the declarations of all Go files but the tests.
func declarations(tree fs.FS) (all []*declaration, err error) {
	err = fs.WalkDir(tree, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (len(file) > 1 && file[0] == '.' || entry.Name() == "testdata" || file == "bin" ||
			file == "data" || file == "venv"):
			return fs.SkipDir
		case path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(tree, file)
		if err != nil {
			return err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, node := range parsed.Decls {
			all = append(all, split(file, node)...)
		}
		return nil
	})
	return all, err
}

// split returns the declarations in one top-level statement of a file.
func split(file string, node ast.Decl) (list []*declaration) {
	prefix := path.Dir(file) + "."
	add := func(name string, node ast.Node, format bool) *declaration {
		list = append(list, &declaration{file: file, name: prefix + name, node: node, format: format})
		return list[len(list)-1]
	}
	uses := func(node ast.Node, match func(string) bool) bool { return slices.ContainsFunc(wordsOf(node), match) }
	if f, ok := node.(*ast.FuncDecl); ok {
		name := f.Name.Name
		if f.Recv != nil {
			name = strings.NewReplacer("*", "", " ", "").Replace(types.ExprString(f.Recv.List[0].Type)) + "." + name
		}
		add(name, f, uses(f, func(word string) bool { return slices.Contains(encoders, word) }))
		return list
	}
	block := node.(*ast.GenDecl)
	isConstant := block.Tok == token.CONST
	numbered := isConstant && uses(block, func(word string) bool { return word == "iota" || word[0] == '\'' })
	for _, spec := range block.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			add(spec.Name.Name, spec, uses(spec, func(word string) bool { return strings.HasPrefix(word, "`json:") }))
		case *ast.ValueSpec:
			for i, name := range spec.Names {
				switch {
				case numbered && len(list) == 0:
					add(name.Name, block, true)
				case numbered:
				case len(spec.Values) == len(spec.Names):
					add(name.Name, spec.Values[i], false)
				default:
					add(name.Name, spec, false)
				}
				if last := list[len(list)-1]; isConstant {
					last.constants = append(last.constants, prefix+name.Name)
				}
			}
		}
	}
	return list
}
