package archtest

// rule is a function that reports the violations of a rule.
type rule func(t *Tree, report func(Finding))

// rules returns all rules except usedRule, supportedRule, trapRule and modulesRule, which need a whole repository.
func rules() []rule {
	return []rule{layersRule, pureRule, shellRule, exitRule, errtextRule, examplesRule, sleepRule}
}

// Check applies all rules to the tree.
func Check(t *Tree) []Finding {
	var all []Finding
	for _, r := range rules() {
		r(t, func(f Finding) { all = append(all, f) })
	}
	return all
}
