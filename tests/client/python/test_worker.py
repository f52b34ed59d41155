"""However a run ends, its job is settled, and the worker continues."""

import asyncio
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import ankylo
import ankylo.asyncio
from node import PATIENCE, TOKEN, URL, NodeTest, job_counts, run_program


class Killed(BaseException):
    pass


class Unprintable(Exception):
    def __str__(self):
        raise TypeError


class Runs(NodeTest):
    def work_with_asyncio(self, handler, **options):
        async def main():
            async with ankylo.asyncio.Client(URL, token=TOKEN, timeout=PATIENCE) as db:
                self.worker = db.work(self.queue, handler, **options)
                await asyncio.wait_for(self.worker.run(), PATIENCE)

        asyncio.run(main())

    def enqueue(self, *values):
        for value in values:
            self.db.enqueue(self.queue, value, job_id=str(value), attempts=1)

    def test_nothing_that_a_handler_raises_ends_the_worker(self):
        errors = [SystemExit(0), Killed(), GeneratorExit(), asyncio.CancelledError(), Unprintable()]

        def handle(job):
            if job.value == "last":
                return self.worker.stop()
            raise errors[job.value]

        self.enqueue(*range(5), "last")
        self.work_with_asyncio(handle, on_error=lambda *_: None)
        self.assertEqual(job_counts(self.queue), (0, 5))
        errors.append(KeyboardInterrupt())
        self.worker = self.db.work(self.queue, handle, on_error=lambda *_: None)
        self.enqueue(*range(6), "last")
        self.worker.run()
        self.assertEqual(job_counts(self.queue), (0, 11))
        self.assertEqual(self.db.job(self.queue, "0").reason, "SystemExit: 0")

    def test_an_exit_in_on_error_stops_the_worker_after_the_release(self):
        def leave(*_):
            raise SystemExit(3)

        self.enqueue(1)
        self.assertRaises(SystemExit, self.db.work(self.queue, int, on_error=leave).join)
        self.assertEqual(job_counts(self.queue), (0, 1))

    def test_a_time_limit_frees_the_job_and_the_slot_of_a_thread(self):
        jobs, errors, ending = SimpleQueue(), SimpleQueue(), threading.Event()
        self.addCleanup(ending.set)
        self.enqueue(1, 2)
        options = {"time_limit": 0.05, "on_error": lambda error, _: errors.put(error)}
        with self.db.work(self.queue, lambda job: (jobs.put(job), ending.wait()), **options):
            first, _ = jobs.get(timeout=PATIENCE), jobs.get(timeout=PATIENCE)
        self.assertIsInstance(errors.get(timeout=PATIENCE), TimeoutError)
        self.assertEqual((first.lost, job_counts(self.queue)), (True, (0, 2)))
        self.assertRaises(ankylo.GoneError, self.db.atomic().ack(first).commit)

    def test_a_time_limit_cancels_a_task(self):
        hung = []

        def handle(_job):
            hung.append(asyncio.Future())
            return hung[-1]

        def report(_error, job):
            return job.value == 2 and self.worker.stop()

        self.enqueue(1, 2)
        self.work_with_asyncio(handle, time_limit=0.05, on_error=report)
        self.assertEqual([one.cancelled() for one in hung], [True, True])
        self.assertEqual(job_counts(self.queue), (0, 2))

    def test_a_handler_that_blocks_the_event_loop_is_reported(self):
        def plain(_job):
            time.sleep(0.26)
            return self.worker.stop()

        async def coroutine(job):
            await asyncio.sleep(0)
            await plain(job)

        for handler in (plain, coroutine):
            self.enqueue(1)
            with self.assertLogs("ankylo") as logs:
                self.work_with_asyncio(handler)
            self.assertIn("blocking_handler", logs.output[0])


class Signals(NodeTest):
    def test_run_finishes_or_releases_its_job_after_a_signal(self):
        program = """
            import asyncio, os, signal, time
            module, names, grace, length = os.environ["CASE"].split()
            db, before = connect(module=module), signal.getsignal(signal.SIGTERM)

            def send_signals():
                while signal.getsignal(signal.SIGTERM) == before:
                    time.sleep(0.01)
                for name in names.split(","):
                    os.kill(os.getpid(), getattr(signal, name))

            def run(sleep):
                handle = lambda _: send_signals() or sleep(float(length))
                return db.work(os.environ["CASE"], handle).run(grace=float(grace))

            async def main():
                await run(asyncio.sleep)

            run(time.sleep) if module == "ankylo" else asyncio.run(main())
            print(signal.getsignal(signal.SIGTERM) == before)
        """
        cases = {
            "SIGTERM 600 0.3": None,
            "SIGINT 0.01 600": "ready",
            "SIGTERM,SIGINT 600 600": "ready",
        }
        for module, case in itertools.product(("ankylo", "ankylo.asyncio"), cases):
            with self.subTest(queue := f"{module} {case}"):
                self.db.enqueue(queue, 1, job_id="id", attempts=1)
                done = run_program(program, CASE=queue)
                self.assertEqual(done.stdout, "True\n", done.stderr)
                self.assertEqual(getattr(self.db.job(queue, "id"), "state", None), cases[case])

    def test_a_program_that_ctrl_c_ends_during_join_releases_its_job(self):
        self.db.enqueue(self.queue, 1, job_id="id", attempts=1)
        done = run_program(f"""
            import signal, threading, time
            signal.signal(signal.SIGINT, signal.default_int_handler)
            started = threading.Event()

            def handle(_job):
                started.wait()
                signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
                time.sleep(600)

            worker = connect().work({self.queue!r}, handle)
            started.set()
            while not worker.join(1):
                pass
        """)
        self.assertIn("KeyboardInterrupt", done.stderr)
        self.assertEqual(self.db.job(self.queue, "id").state, "ready")

    def test_run_needs_the_main_thread(self):
        with ThreadPoolExecutor() as pool, self.db.work(self.queue, print, lease=0.4) as worker:
            self.assertRaises(ankylo.InvalidError, pool.submit(worker.run).result)
