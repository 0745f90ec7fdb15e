package mutation

const orderedDir = "recovery/ordered/"

// orderMutations returns bugs in a start with an order. The drill of orders must find each of them.
func orderMutations() []Mutation {
	return []Mutation{
		{"drill-order-acts-again-when-spent", orderedDir + "decide.go",
			"proof != \"\" {",
			"false && proof != \"\" {"},
		{"drill-order-overlooks-later-backups", orderedDir + "decide.go",
			"f.isLaterBackup); i >= 0 {",
			"f.isLaterBackup); false {"},
		{"drill-order-starts-on-old-data", orderedDir + "obey.go",
			"origin != 0 && !c.Order.Names(origin) {",
			"origin != 0 && (!c.Order.Names(origin) || c.Name != c.Order.On) {"},
		{"drill-order-skips-silent-addresses", orderedDir + "decide.go",
			"case a.Presence == ask.Down && f.own.Vacant:",
			"case false && f.own.Vacant:"},
		{"drill-order-forces-the-rejoin", orderedDir + "obey.go",
			"Enroll: askToEnroll,",
			"Enroll: askToEnroll, Force: true,"},
		{"drill-order-hides-the-wal-of-a-waiter", orderedDir + "obey.go",
			"if w.own.Index != 0 {",
			"if false && w.own.Index != 0 {"},
		{"drill-order-omits-the-address-of-a-replica", rebuildDir + "order.go",
			"o.Address = u.Host",
			"o.Address = u.Host[:0]"},
	}
}
