package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
)

// kindOther is the kind of rare requests.
const kindOther = "Other"

// kindOf returns the kind of a request, under which its duration is recorded.
func kindOf(r *requestpb.InternalRaftRequest) string {
	switch {
	case r.Put != nil:
		return "Put"
	case r.Txn != nil:
		return "Txn"
	case r.DeleteRange != nil:
		return "DeleteRange"
	case r.Compaction != nil:
		return "Compaction"
	case r.LeaseGrant != nil:
		return "LeaseGrant"
	case r.LeaseRevoke != nil, r.LeaseExpiry != nil:
		return "LeaseRevoke"
	case r.LeaseCheckpoint != nil:
		return "LeaseCheckpoint"
	case r.Alarm != nil:
		return "Alarm"
	case r.ClusterVersionSet != nil:
		return "ClusterVersionSet"
	case r.ClusterMemberAttrSet != nil:
		return "ClusterMemberAttrSet"
	case r.DowngradeInfoSet != nil:
		return "DowngradeInfoSet"
	}
	return kindOther
}

// timings has the histograms of a vector by kind and success. They are looked up once, since a
// lookup by labels costs more than the rest of a measurement.
type timings map[string][2]prometheus.Observer

func newTimings(v prometheus.ObserverVec) timings {
	t := timings{}
	for _, kind := range []string{
		"Range", "ReadonlyTxn", "Put", "Txn", "DeleteRange", "Compaction", "LeaseGrant", "LeaseRevoke", "LeaseCheckpoint",
		"Alarm", "ClusterVersionSet", "ClusterMemberAttrSet", "DowngradeInfoSet", kindOther,
	} {
		t[kind] = [2]prometheus.Observer{v.WithLabelValues(kind, "false"), v.WithLabelValues(kind, "true")}
	}
	return t
}

// observe records the time since begin.
func (t timings) observe(kind string, begin time.Time, err error) {
	success := 0
	if err == nil {
		success = 1
	}
	t[kind][success].Observe(time.Since(begin).Seconds())
}

// observeRequest records the time since begin under the kind of r.
func (t timings) observeRequest(r *requestpb.InternalRaftRequest, begin time.Time, err error) {
	t.observe(kindOf(r), begin, err)
}

// outcomes returns the histograms of a vector for failure and success.
func outcomes(v *prometheus.HistogramVec) [2]prometheus.Observer {
	return [2]prometheus.Observer{v.WithLabelValues("false"), v.WithLabelValues("true")}
}

// txnOps returns the number of operations that a transaction has carried out. A nested transaction
// counts with its operations.
func txnOps(r *rpcpb.TxnResponse) (n int) {
	for _, op := range r.GetResponses() {
		if nested := op.GetResponseTxn(); nested != nil {
			n += txnOps(nested)
		} else {
			n++
		}
	}
	return n
}

// pairBytes returns the size of the key and value in a row. They are its only fields of type bytes.
func pairBytes(row []byte) (total int) {
	for len(row) > 0 {
		num, typ, n := protowire.ConsumeTag(row)
		if n < 0 {
			return total
		}
		size := protowire.ConsumeFieldValue(num, typ, row[n:])
		if size < 0 {
			return total
		}
		if typ == protowire.BytesType {
			_, prefix := protowire.ConsumeVarint(row[n:])
			total += size - prefix
		}
		row = row[n+size:]
	}
	return total
}

// count counts the changes and transactions in a result.
func (m *metrics) count(res apply.Result) {
	for i := range res.Events {
		if e := &res.Events[i]; e.Tombstone {
			m.deletes.Inc()
		} else {
			m.puts.Inc()
			m.putBytes.Add(float64(pairBytes(e.Row)))
		}
	}
	if r, ok := res.Response.(*rpcpb.TxnResponse); ok && txnOps(r) > 1 {
		m.txns.Inc()
	}
}
