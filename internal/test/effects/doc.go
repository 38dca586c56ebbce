// Package effects tests admission as a whole: each effect of package admission, by each protocol that can cause it,
// under each limit. The expected outcomes come from the effects' rules, which docs/reference/limits.md must show.
package effects
