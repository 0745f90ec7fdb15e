import socket
import sys

import coordd


def lead(c: coordd.Client, config: coordd.View, me: str) -> None:
    with c.election("workers/leader", me) as leader:
        while not leader.lost.wait(float(config.text("config/interval", "1"))):
            with c.lock("jobs/report", timeout=30) as held:
                leader.check()
                report = f"{config.text('config/greeting', 'hello')} from {me}"
                held.put("jobs/report.result", report)
                print(report, flush=True)


me = sys.argv[1] if len(sys.argv) > 1 else socket.gethostname()
with coordd.Client() as c, c.follow("config/") as config, c.register(f"services/worker/{me}", "ready"):
    while True:
        try:
            lead(c, config, me)
        except (coordd.LockLost, coordd.LockBusy, coordd.Unavailable, coordd.UnknownOutcome) as error:
            print("starting over:", error, file=sys.stderr)
