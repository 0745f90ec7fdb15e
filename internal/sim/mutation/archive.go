package mutation

// archiveMutations returns bugs of the archive. The drills must find each of them.
func archiveMutations() []Mutation {
	const session, catalog = "server/internal/archiver/session.go", "internal/archive/catalog.go"
	return []Mutation{
		{"drill-archive-hold-nothing", "raftnode/reader.go",
			"	return m.need\n",
			"	return floor\n"},
		{"drill-archive-hold-only-on-the-leader", "raftnode/holds.go",
			"h.shared.need = h.reader.need",
			"h.shared.need = math.MaxUint64"},
		{"drill-archive-go-on-after-a-failed-upload", session,
			"l.Name(), object); err != nil {",
			"l.Name(), object); err != nil && ctx.Err() != nil {"},
		{"drill-archive-upload-late", session,
			"s.Policy.Interval-time.Since(began)",
			"3*s.Policy.Interval-time.Since(began)"},
		{"drill-archive-overlook-lost-objects", "server/internal/archiver/bases.go",
			"s.based, s.restorable = nil, time.Time{}",
			"s.restorable = time.Time{}"},
		{"drill-archive-take-an-overlap-for-a-fork", "internal/archive/period.go",
			"		} else if has {\n",
			"		} else if has && owners != nil {\n"},
		{"drill-archive-include-the-second-after-the-time", catalog,
			"limit, first := at.Add(-timeline.Span).UnixMilli(),",
			"limit, first := at.UnixMilli(),"},
		{"drill-archive-guess-after-a-jump-of-the-clock", catalog,
			"	case 1:\n		return index, nil",
			"	case 1, 2:\n		return index, nil"},
		{"drill-archive-date-no-leases", "apply/times.go",
			"fieldnum.InternalRaftRequestLeaseGrant, ",
			""},
		{"drill-archive-delete-within-the-retention", "server/internal/archiver/tidy.go",
			"now.Add(-s.Policy.Retention - tolerance)",
			"now.Add(-s.Policy.Retention / 4)"},
		{"drill-archive-delete-the-log-of-the-first-base", "internal/archive/tidy.go",
			"if l.To.Index >= keep.At.Index {",
			"if l.From.Index >= keep.At.Index {"},
	}
}
