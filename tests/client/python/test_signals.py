"""A signal concerns the process: all of its workers, and the program's own handlers."""

import itertools
import textwrap

from node import FULL_PYTHON, IS_SWEEP, NodeTest, run_program

# A job runs until the program has seen the signal, a moment longer if "slow", or else "hangs".
PRELUDE = """
import asyncio, os, signal, sys, threading, time
import ankylo.asyncio  # Two threads must not import it at once.
ASYNCIO = ankylo.asyncio.__name__
name, started, has_signal = os.environ["NAME"], [], threading.Event()

def until(condition):
    while not condition():
        time.sleep(0.01)

def is_running(job):
    return job.value == "hangs" or not has_signal.is_set()

def blocking(job):
    started.append(job)
    until(lambda: not is_running(job))
    time.sleep(0.3 if job.value == "slow" else 0)

async def awaiting(job):
    started.append(job)
    while is_running(job):
        await asyncio.sleep(0.01)
    await asyncio.sleep(0.3 if job.value == "slow" else 0)

def signal_after(count, number=signal.SIGTERM):
    def send():
        until(lambda: len(started) == count and signal.getsignal(number) is not before)
        os.kill(os.getpid(), number)

    before = signal.getsignal(number)
    threading.Thread(target=send, daemon=True).start()

def own_handler(*_):
    print("own handler")
    has_signal.set()
"""


class Signals(NodeTest):
    def play(self, program, jobs, **options):
        """Run a program on queues of two jobs each. Return it, and each queue's remaining jobs."""
        name = f"{self.key}-{options.get('CASE', '')}-"
        for (number, value), job_id in itertools.product(enumerate(jobs), "ab"):
            self.db.enqueue(f"{name}{number}", value, job_id=job_id, attempts=1)
        done = run_program(PRELUDE + textwrap.dedent(program), NAME=name, **options)
        left = [
            [job.job_id for one in "ab" if (job := self.db.job(f"{name}{number}", one))]
            for number in range(len(jobs))
        ]
        for number, ids in enumerate(left):
            self.assertEqual(self.db.queue_stats(f"{name}{number}").ready, len(ids), done.stderr)
        return done, left

    def test_the_workers_of_all_clients_and_threads_share_the_grace_period(self):
        program = """
            async def elsewhere():
                await connect(module=ASYNCIO).work(name + "2", awaiting).join()

            async def main():
                connect(module=ASYNCIO).work(name + "1", awaiting)
                await connect(module=ASYNCIO).work(name + "0", awaiting).run(grace=grace)

            grace = 0.05 if "hangs" in os.environ["CASE"] else 600
            signal.signal(signal.SIGTERM, own_handler)
            signal_after(4)
            threading.Thread(target=asyncio.run, args=[elsewhere()]).start()
            connect().work(name + "3", blocking)
            if "asyncio" in os.environ["CASE"]:
                asyncio.run(main())
            else:
                db = connect()
                db.work(name + "1", blocking)
                db.work(name + "0", blocking).run(grace=grace)
            print(signal.getsignal(signal.SIGTERM) is own_handler, flush=True)
            os._exit(len(started))
        """
        cases = {"slow": (["quick"] + ["slow"] * 3, ["b"]), "hangs": (["hangs"] * 4, ["a", "b"])}
        more = ["threads hangs", "asyncio slow"] if IS_SWEEP else []
        for case in ["threads slow", "asyncio hangs", *more]:
            with self.subTest(case):
                jobs, ids = cases[case.split()[1]]
                done, left = self.play(program, jobs, CASE=case)
                self.assertEqual(done.stdout + done.stderr, "own handler\nTrue\n", done.stderr)
                self.assertEqual((done.returncode, left), (4, [ids] * 4))

    def test_an_exit_in_the_previous_handler_waits_for_the_jobs(self):
        program = """
            async def main():
                await connect(module=ASYNCIO).work(name + "0", awaiting).run(grace=600)

            signal.signal(signal.SIGINT, lambda *_: own_handler() or sys.exit(7))
            signal_after(1, signal.SIGINT)
            if os.environ["CASE"] == "asyncio":
                asyncio.run(main())
            connect().work(name + "0", blocking).run(grace=600)
        """
        for case in ("threads", "asyncio"):
            done, left = self.play(program, ["slow"], CASE=case)
            self.assertEqual((done.returncode, done.stdout, left), (7, "own handler\n", [["b"]]))

    def test_runs_overlap_with_each_other_and_with_a_handler_of_the_loop(self):
        program = """
            async def main():
                asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, own_handler)
                db, before = connect(module=ASYNCIO), signal.getsignal(signal.SIGTERM)
                workers = [db.work(name + one, awaiting) for one in ("idle", "0", "1")]
                graces = zip(workers, (0, 0, 600))
                runs = [asyncio.create_task(worker.run(grace=one)) for worker, one in graces]
                await workers[0].stop()
                await runs[0]
                while len(started) < 2:
                    await asyncio.sleep(0.01)
                signal.signal(signal.SIGINT, print)
                os.kill(os.getpid(), signal.SIGTERM)
                await asyncio.gather(*runs)
                print(signal.getsignal(signal.SIGTERM) is before, signal.getsignal(signal.SIGINT))

            asyncio.run(main())
        """
        done, left = self.play(program, ["slow", "quick"])
        self.assertEqual((done.stdout, left), (f"own handler\nTrue {print}\n", [["b"], ["b"]]))

    def test_uvicorn_and_its_workers_stop_together(self):
        program = """
            import uvicorn

            async def app(scope, receive, send):
                await receive()
                async with connect(module=ASYNCIO) as db:
                    db.work(name + "1", awaiting)
                    signal_after(2, getattr(signal, os.environ["CASE"]))
                    worker = db.work(name + "0", awaiting)
                    working = asyncio.create_task(worker.run(grace=600))
                    await send({"type": "lifespan.startup.complete"})
                    print((await receive())["type"])
                    has_signal.set()
                    await worker.stop(grace=600)
                    await working
                await send({"type": "lifespan.shutdown.complete"})

            uvicorn.run(app, host="127.0.0.1", port=0, lifespan="on", log_level="warning")
        """
        # Once it has shut down, uvicorn sends the signal again, and catches only Ctrl-C.
        for case, status in [("SIGTERM", -15), ("SIGINT", 0)][: 2 if IS_SWEEP else 1]:
            done, left = self.play(program, ["quick", "slow"], CASE=case, python=FULL_PYTHON)
            self.assertEqual((done.stdout, done.stderr), ("lifespan.shutdown\n", ""))
            self.assertEqual((done.returncode, left), (status, [["b"], ["b"]]))
