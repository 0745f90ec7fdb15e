package doctor

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/api/coorddpb"
)

// Combine returns the description of the cluster that most endpoints belong to, with the reports that any of them has
// received. At least one answer must have a description.
func Combine(answers []Answer) *coorddpb.DescribeResponse {
	side := slices.MaxFunc(groupByCluster(answers), func(a, b []Answer) int { return cmp.Compare(len(a), len(b)) })
	return merge(side).Description
}
