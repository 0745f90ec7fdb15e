package coorddpb

// Fullness returns the part of the nearer limit that is used: 1 for a full quota, and 0 for one without limits.
func (q *Quota) Fullness() float64 {
	part := func(used, limit int64) float64 {
		if limit <= 0 {
			return 0
		}
		return float64(used) / float64(limit)
	}
	return max(part(q.GetKeys(), q.GetMaxKeys()), part(q.GetBytes(), q.GetMaxBytes()))
}
