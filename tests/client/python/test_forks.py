"""Under gevent, background work survives a fork. The child's copy must do nothing."""

import multiprocessing

from node import FULL_PYTHON, PATIENCE, URL, NodeTest, job_counts, output_of
from stub_server import AUTHORITY, nginx


class Forks(NodeTest):
    def test_a_child_takes_no_events_jobs_or_locks(self):
        program = """
            from gevent import monkey
            monkey.patch_all()
            import os, queue, threading, time
            import gevent.os, httpx

            db, jobs = connect(os.environ["URL"]), queue.Queue()
            watch, worker = db.watch("gevent/"), db.work("gevent-jobs", jobs.put, concurrency=2)
            proxied = connect(os.environ["URL"], transport=httpx.HTTPTransport()).watch("gevent/")
            reader, writer = os.pipe()
            gevent.os.make_nonblocking(reader)
            with db.lock("gevent", ttl=600) as lock:
                if not (child := os.fork()):
                    db.set("gevent-child", "x" * 900_000)
                    gevent.os.nb_read(reader, 1)
                else:
                    for number in range(20):
                        db.set(f"gevent/{number}", number)
                        db.enqueue("gevent-jobs", 1)
                    seen = [one.get(60)[0].value for one in (watch, proxied) for _ in range(20)]
                    tries = {jobs.get(timeout=60).tries for _ in range(20)}
                    os.write(writer, b"x")
                    status = os.waitpid(child, 0)[1]
                    db.atomic().fence(lock).delete("gevent-child").commit()
                    print(seen == list(range(20)) * 2, tries, status)
            worker.stop()
            db.close()
            os._exit(jobs.qsize())
        """
        with nginx(URL) as secure:
            for url in (URL, secure):
                output = output_of(program, python=FULL_PYTHON, URL=url, SSL_CERT_FILE=AUTHORITY)
                self.assertEqual((output, job_counts("gevent-jobs")), ("True {1} 0", (0, 0)))

    def test_the_childs_copy_of_a_running_handler_writes_nothing(self):
        program = """
            from gevent import monkey
            monkey.patch_all()
            import os, threading

            def handle(_job):
                started.set()
                forked.wait()
                try:
                    db.add("copied-handler")
                finally:
                    ended.set()

            db, (started, forked, ended) = connect(), (threading.Event() for _ in range(3))
            db.enqueue("copied-jobs", 1)
            with db.work("copied-jobs", handle):
                started.wait()
                child = os.fork()
                forked.set()
                ended.wait()
            os.waitpid(child, 0) if child else os._exit(0)
        """
        output_of(program, python=FULL_PYTHON)
        self.assertEqual((self.db.get("copied-handler"), job_counts("copied-jobs")), (1, (0, 0)))

    def test_a_handler_can_use_the_client_in_its_own_child(self):
        def handle(_job):
            child = multiprocessing.get_context("fork").Process(target=self.db.add, args=[self.key])
            child.start()
            child.join()
            worker.stop()

        worker = self.db.work(self.queue, handle)
        self.db.enqueue(self.queue, 1)
        self.assertEqual((worker.join(PATIENCE), self.db.get(self.key)), (True, 1))

    def test_tls_works_in_a_child_that_is_patched_after_the_first_call(self):
        program = """
            import os
            db = connect(os.environ["URL"])
            db.set("patched", 7)
            if os.fork():
                os.wait()
            else:
                import gevent.monkey
                gevent.monkey.patch_all()
                with db.lock("patched"), db.watch(key="patched"):
                    print([one.get() for one in [gevent.spawn(db.get, "patched") for _ in "ab"]])
            os._exit(0)
        """
        with nginx(URL) as url:
            variables = {"URL": url, "SSL_CERT_FILE": AUTHORITY, "PYTHONWARNINGS": "ignore"}
            self.assertEqual(output_of(program, python=FULL_PYTHON, **variables), "[7, 7]")
