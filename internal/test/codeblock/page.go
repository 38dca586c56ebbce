package codeblock

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A Page is a file of the documentation, with its examples in their order.
type Page struct {
	Path     string // from the repository's root
	Steps    []Step
	Installs []Install
	NotRun   []string // the calls of mqctl that cannot run on a local broker
}

// A Step is a block of commands, with the program that the page prints directly above the block, if there is one.
type Step struct {
	Line     int
	Language string // of the program that the commands run; empty for other commands
	File     string // the name under which a reader saves Source
	Source   string
	Commands []Command
	Cluster  bool // the block is `make cluster`, and the rest of the page uses that cluster
	// Settings are the variables before `make run`, if the block is that command with any. The rest of the page then
	// uses a broker of its own with these settings.
	Settings []string
}

// An Install is a shell script that installs libraries for the programs of a language.
type Install struct{ Language, Script string }

// extensions has the languages whose programs can run, by the tags of their blocks.
var extensions = map[string]string{"python": ".py", "go": ".go", "java": ".java", "javascript": ".js"}

var (
	shellTags = []string{"", "sh", "bash", "console"}
	dataTags  = []string{"html", "text", "ini", "json", "yaml", "toml", "xml", "dockerfile", "promql", "mermaid"}

	fragment    = regexp.MustCompile(`^(#|//) Fragment: \S+ \S+`)
	notRun      = regexp.MustCompile(`^not run: \S+ \S+`)
	pageNotRun  = regexp.MustCompile(`(?m)^<!-- commands not run: \S+ \S+.* -->$`)
	clientCode  = regexp.MustCompile(`(?m)\bpika\.\w+\(|\b(ch|channel)\.\w+\(|^(import|package) |require\(['"]`)
	usesBroker  = regexp.MustCompile(`(?m)(^|\$ |[|&(] ?)(bin/)?(mqctl |curl .*(localhost:15|management\.sock))`)
	makeCluster = regexp.MustCompile(`^(\$ )?make cluster\b`)
	makeRun     = regexp.MustCompile(`^(?:\$ )?((?:WARREN_\w+=\S+ )+)make run\n`)
	programFile = regexp.MustCompile(`\b\w+\.(py|go|java|js)\b`)
)

// Pages reads README.md, the tutorial and the other pages in docs/, in this order, which is a new reader's order.
// The error lists each block that breaks the format, and the pages have the other blocks.
func Pages(root fs.FS) ([]Page, error) {
	var tutorial, others []string
	err := fs.WalkDir(root, "docs", func(name string, _ fs.DirEntry, err error) error {
		if name == "docs/tutorial/README.md" {
			tutorial = slices.Insert(tutorial, 0, name)
		} else if path.Ext(name) == ".md" && path.Dir(name) == "docs/tutorial" {
			tutorial = append(tutorial, name)
		} else if path.Ext(name) == ".md" {
			others = append(others, name)
		}
		return err
	})
	errs := []error{err}
	var pages []Page
	for _, name := range slices.Concat([]string{"README.md"}, tutorial, others) {
		text, readErr := fs.ReadFile(root, name)
		page, err := parse(name, string(text))
		pages = append(pages, page)
		errs = append(errs, readErr, err)
	}
	return pages, errors.Join(errs...)
}

func parse(name, text string) (Page, error) {
	page := Page{Path: name}
	var errs []error
	refuse := func(b block, reason string) {
		errs = append(errs, fmt.Errorf("%s:%d: %s (see docs/design/testing.md, Examples)", name, b.line, reason))
	}
	commandsRun := !pageNotRun.MatchString(text)
	all := blocks(text)
	for i := 0; i < len(all); i++ {
		b := all[i]
		installed, installs := strings.CutPrefix(b.note, "installs for ")
		switch {
		case slices.Contains(dataTags, b.tag), fragment.MatchString(b.text), strings.HasPrefix(b.note, "run by Test"):
		case extensions[b.tag] != "":
			step, ok := program(b, all[i+1:])
			if !ok {
				refuse(b, "the next block must run this program and show its output, or the program must begin with "+
					"the comment 'Fragment: REASON'")
				continue
			}
			page.Steps = append(page.Steps, step)
			i++
		case !slices.Contains(shellTags, b.tag):
			refuse(b, fmt.Sprintf("no test can run the language %q: begin with the comment 'Fragment: REASON'", b.tag))
		case installs && extensions[installed] == "":
			refuse(b, fmt.Sprintf("unknown language %q", installed))
		case installs:
			page.Installs = append(page.Installs, Install{installed, b.text})
		case clientCode.MatchString(b.text):
			refuse(b, "a client's code needs a fence that names its language")
		case !commandsRun, notRun.MatchString(b.note):
			page.NotRun = append(page.NotRun, mqctlCalls(b.text)...)
		case makeCluster.MatchString(b.text):
			page.Steps = append(page.Steps, Step{Line: b.line, Cluster: true})
		case makeRun.MatchString(b.text):
			settings := strings.Fields(makeRun.FindStringSubmatch(b.text)[1])
			page.Steps = append(page.Steps, Step{Line: b.line, Settings: settings})
		case usesBroker.MatchString(b.text), b.note == "run", page.hasProgram(programFile.FindString(b.text)):
			page.Steps = append(page.Steps, shellStep(b))
		}
	}
	return page, errors.Join(errs...)
}

// program returns the step of a program, and false unless the next block runs the program and shows output.
func program(source block, rest []block) (Step, bool) {
	if len(rest) == 0 || rest[0].note != "" {
		return Step{}, false
	}
	step := shellStep(rest[0])
	step.Line = source.line
	step.Source = source.text
	shown := slices.ContainsFunc(step.Commands, func(c Command) bool { return c.Runs(step.File) && c.Output != "" })
	return step, shown && step.Language == source.tag
}

func shellStep(b block) Step {
	step := Step{Line: b.line, Commands: commands(b.text)}
	for _, c := range step.Commands {
		file := programFile.FindString(c.Text)
		for language, extension := range extensions {
			if path.Ext(file) == extension {
				step.Language, step.File = language, file
			}
		}
	}
	return step
}

// Runs reports whether the command runs the program in file.
func (c Command) Runs(file string) bool { return file != "" && programFile.FindString(c.Text) == file }

func (p Page) hasProgram(file string) bool {
	return slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Source != "" && s.File == file })
}

// Languages returns the languages of the page's programs, in their order.
func (p Page) Languages() (languages []string) {
	for _, s := range p.Steps {
		if s.Language != "" && !slices.Contains(languages, s.Language) {
			languages = append(languages, s.Language)
		}
	}
	return languages
}
