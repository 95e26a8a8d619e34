/** A compensation that has failed permanently is recorded, cannot be hidden, and runs again after a manual retry. */

import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, Permanent, type Submitted, TaskCancelled, TaskDead, type Wait } from "taskraft";
import { inline, replay } from "taskraft/testing";
import { TIMES } from "../dist/workflow/times.js";
import { flow, handMade, newKeys, PATIENCE, serve, useMaster } from "./flows.js";
import { until } from "./mocks.js";

useMaster();

TIMES.stall = 3600; // a replay that waits for a stall never finishes

const POLICY = { maxAttempts: 2, backoff: { base: 0.001 } };
const ignore = (): undefined => undefined;

/** The effects of one workflow. Its desks are closed until the test opens them. */
class Hotel {
  readonly effects: string[] = [];
  isOpen = false;

  step({ step }: Attempt, name: string): Promise<number> {
    return step(name, () => this.effects.push(name));
  }

  desk(name: string, type: new (message: string) => Error = Permanent): void {
    if (!this.isOpen) {
      throw new type("the desk is closed");
    }
    this.effects.push(name);
  }

  /** Calls a desk in a step with a policy. */
  call({ step }: Attempt, name: string): Promise<void> {
    return step(name, () => this.desk(name, Error), POLICY);
  }

  /** Starts a saga that adds the compensations in their order, and fails. */
  soldOut({ saga }: Attempt, undos: Record<string, () => unknown>): Wait<unknown> {
    return saga((onFailure) => {
      Object.entries(undos).forEach(([name, undo]) => onFailure(name, undo));
      throw new Permanent("sold out");
    });
  }

  /** Starts a saga whose compensation `release` runs before a refund. */
  book(attempt: Attempt, release: () => unknown = () => this.call(attempt, "call")): Wait<unknown> {
    return this.soldOut(attempt, { refund: () => this.effects.push("refund"), release });
  }
}

type Handler = (attempt: Attempt, hotel: Hotel) => Promise<unknown>;

async function start(t: TestContext, handler: Handler, options = {}, worker = {}): Promise<[Submitted<unknown>, Hotel]> {
  const hotel = new Hotel();
  const booking = flow((attempt) => handler(attempt, hotel), { timeout: "2h", ...options });
  serve(t, [booking], worker);
  return [await booking.submit(), hotel];
}

const dies = (sent: Submitted<unknown>, error: RegExp): Promise<void> =>
  assert.rejects(sent.result(PATIENCE), (e) => e instanceof TaskDead && (assert.match(e.error, error), true));

/** Waits until a compensation has failed, opens the desks, and retries the task. */
async function heal(sent: Submitted<unknown>, hotel: Hotel): Promise<void> {
  await dies(sent, /compensation "\w+" failed: .*the desk is closed/);
  hotel.isOpen = true;
  await sent.retry();
}

function waitsFor(sent: Submitted<unknown>, name: string): Promise<void> {
  const isWaiting = async (): Promise<boolean> => {
    const { state, waits } = await sent.get();
    return state === "SCHEDULED" && waits.some((wait) => wait.name === name);
  };
  return until(isWaiting, `the wait for ${name}`);
}

/** Returns each entry for a failed compensation as the compensation's name, followed by the steps that it lists. */
async function entriesOf(sent: Submitted<unknown>): Promise<string[][]> {
  const steps: { kind: string; name: string; result?: string }[] = (await sent.record()).steps;
  return steps.flatMap(({ kind, name, result = "" }) => {
    const [word, ...listed] = Buffer.from(result, "base64").toString().split("\0");
    return kind === "STEP_FAILURE" && word === "compensation" ? [[name, ...listed]] : [];
  });
}

/** Sagas that fail, with the entries of their failed compensations, and their effects after a retry. */
const sagas: Record<string, [Handler, string[][], string[]]> = {
  "without steps": [(a, hotel) => hotel.book(a, () => hotel.desk("release")), [["release"]], ["refund", "release"]],
  "with a policy": [(a, hotel) => hotel.book(a), [["release", "call"]], ["refund", "call"]],
  "with a fallback": [
    (a, hotel) => hotel.book(a, () => hotel.call(a, "call").catch(() => hotel.call(a, "write"))),
    [["release", "call", "write"]],
    ["refund", "call"],
  ],
  "with an alert": [
    (a, hotel) => hotel.book(a, () => hotel.call(a, "call").catch((e) => hotel.step(a, "alert").then(() => Promise.reject(e)))),
    [["release", "call"]],
    ["alert", "refund", "call"],
  ],
  "with a step after a fallback": [
    (a, hotel) => hotel.book(a, () => hotel.call(a, "call").catch(() => hotel.step(a, "voucher").then(() => hotel.call(a, "write")))),
    [["release", "write", "", "call"]],
    ["voucher", "refund", "write"],
  ],
  "with a later try after a fallback": [
    (a, hotel) =>
      hotel.book(a, () =>
        a.step("pay", () => hotel.call(a, "call").catch(() => hotel.step(a, "voucher")).then(() => hotel.desk("mail", Error)), POLICY)),
    [["release", "pay", "", "call"]],
    ["voucher", "refund", "mail"],
  ],
  "with collected errors": [
    (a, hotel) =>
      hotel.book(a, async () => {
        const errors: unknown[] = [];
        await hotel.call(a, "call").catch((e) => errors.push(e));
        await hotel.call(a, "write").catch((e) => errors.push(e));
        await hotel.step(a, "mail");
        await (errors.length > 0 && Promise.reject(new AggregateError(errors)));
      }),
    [["release", "call", "write"]],
    ["mail", "refund", "call", "write"],
  ],
  "with a step that has succeeded": [
    (a, hotel) => hotel.book(a, () => hotel.step(a, "look up").then(() => hotel.call(a, "call"))),
    [["release", "call"]],
    ["look up", "refund", "call"],
  ],
  "with nested policies": [
    (a, hotel) => hotel.book(a, () => a.step("contact", () => hotel.call(a, "call"), POLICY)),
    [["release", "call", "contact"]],
    ["refund", "call"],
  ],
  "beside another one": [
    (a, hotel) => hotel.soldOut(a, { unlock: () => hotel.call(a, "write"), release: () => hotel.call(a, "call") }),
    [["release", "call"], ["unlock", "write"]],
    ["call", "write"],
  ],
  "with a step without a policy, in an inner saga": [
    (a, hotel) =>
      a.saga((onFailure) => {
        onFailure("refund", () => hotel.effects.push("refund"));
        return hotel.soldOut(a, { release: () => a.step("call", () => hotel.desk("call")) });
      }),
    [["release"]],
    ["refund", "call"],
  ],
};

for (const [mode, worker] of Object.entries({ kept: {}, replayed: { maxKept: 0 } })) {
  describe(mode, () => {
    for (const [what, [saga, entries, effects]] of Object.entries(sagas)) {
      test(`a retry repeats a failed compensation ${what}`, async (t) => {
        const [sent, hotel] = await start(t, saga, {}, worker);
        await dies(sent, /^compensation .* the desk is closed\n[^]*sold out\nthat work is not undone/);
        assert.deepEqual(await entriesOf(sent), entries);
        await sent.retry();
        await heal(sent, hotel);
        await dies(sent, /^sold out(?![^]*desk)/);
        assert.deepEqual(hotel.effects, effects);
      });

      test(`a retry repeats a failed compensation ${what}, before the handler's later work`, async (t) => {
        const handler: Handler = async (a, hotel) => {
          await saga(a, hotel).catch(ignore);
          await hotel.step(a, "apologize");
          await a.sleep("before", 0);
          await (hotel.isOpen && a.sleep("after", 0));
        };
        const [sent, hotel] = await start(t, handler, {}, worker);
        await heal(sent, hotel);
        await sent.result(PATIENCE);
        assert.deepEqual(hotel.effects.toSorted(), [...effects, "apologize"].toSorted());
      });
    }

    for (const [fromStep, after] of [[undefined, []], ["call", ["call"]]] as const) {
      test(`a failure before a success is retried only on request: from ${fromStep}`, async (t) => {
        const handler: Handler = (a, hotel) =>
          hotel.book(a, () =>
            hotel.call(a, "call").catch(async () => {
              await hotel.step(a, "voucher");
              if (!hotel.isOpen) {
                throw new Permanent("no receipt");
              }
            }));
        const [sent, hotel] = await start(t, handler, {}, worker);
        await dies(sent, /no receipt[^]*their fallback: "call"/);
        hotel.isOpen = true;
        await sent.retry({ fromStep });
        await dies(sent, /^sold out(?![^]*receipt)/);
        assert.deepEqual(hotel.effects, ["voucher", "refund", ...after]);
      });
    }

    test("no step follows the unrecorded error of a nested step, even if the refusal is caught", async (t) => {
      const handler: Handler = (a, hotel) =>
        hotel.book(a, () => a.step("call", () => hotel.desk("call")).catch(() => hotel.step(a, "voucher").catch(ignore)));
      const [sent, hotel] = await start(t, handler, {}, worker);
      await dies(sent, /cannot continue with step "voucher"/);
      await heal(sent, hotel);
      await dies(sent, /^sold out(?![^]*desk)/);
      assert.deepEqual(hotel.effects, ["refund", "call"]);
    });

    test("a fallback that is still running when its compensation fails keeps the failure before it", async (t) => {
      const handler: Handler = (a, hotel) =>
        hotel.book(a, () => {
          const failed = hotel.call(a, "call");
          return Promise.all([failed.catch(() => a.step("voucher", () => setTimeout(200))), failed.catch(() => hotel.call(a, "write"))]);
        });
      const [sent, hotel] = await start(t, handler, {}, worker);
      await heal(sent, hotel);
      await dies(sent, /^sold out(?![^]*desk)/);
      assert.deepEqual(hotel.effects, ["refund", "write"]);
    });

    test("a compensation cannot be added inside a step", async (t) => {
      const handler: Handler = (a, hotel) => a.saga((onFailure) => a.step("book", () => (onFailure("refund", ignore), hotel.effects.push("charge"))));
      const [sent, hotel] = await start(t, handler, {}, worker);
      await dies(sent, /compensation "refund" is added inside step "book"/);
      assert.deepEqual(hotel.effects, []);
    });

    test("a cancellation does not hide a failed compensation, and a replay does not record it again", async (t) => {
      const [sent, hotel] = await start(t, (a, h) => h.book(a).catch(() => h.step(a, "apologize")).then(() => a.waitSignal("finish")), {}, worker);
      await waitsFor(sent, "finish");
      await sent.cancel();
      await dies(sent, /the desk is closed/);
      assert.deepEqual(await entriesOf(sent), [["release", "call"]]);
      await heal(sent, hotel);
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(hotel.effects, ["refund", "apologize", "call"]);
    });

    test("a late compensation keeps the winner of a race with a parallel branch", async (t) => {
      const winners = new Set<unknown>();
      const handler: Handler = async (a, hotel) => {
        const booking = hotel.soldOut(a, { release: () => hotel.call(a, "call") }).catch(() => hotel.step(a, "apologize"));
        const signalled = a.waitSignal("go");
        winners.add(await Promise.race([booking.then(() => "saga"), signalled.then(() => "signal")]));
        await signalled;
        await (hotel.isOpen && a.sleep("after", 0));
      };
      const [sent, hotel] = await start(t, handler, {}, worker);
      await waitsFor(sent, "go");
      await sent.signal("go", null);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual([[...winners], hotel.effects], [["saga"], ["apologize", "call"]]);
    });

    test("a late compensation keeps the place of its saga's error in a race", async (t) => {
      const winners = new Set<unknown>();
      const handler: Handler = async (a, hotel) => {
        const booking = hotel.soldOut(a, { release: () => hotel.call(a, "call") }).catch(() => "saga");
        const signalled = a.waitSignal("go").then(() => "signal");
        winners.add(await Promise.race([booking, signalled]));
        await signalled;
        await (hotel.isOpen && a.sleep("after", 0));
      };
      const [sent, hotel] = await start(t, handler, {}, worker);
      await waitsFor(sent, "go");
      await sent.signal("go", null);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual([[...winners], hotel.effects], [["saga"], ["call"]]);
    });

    test("a late compensation precedes the failure of an outer saga, so a saga in between stays completed", async (t) => {
      const handler: Handler = async (a, hotel) => {
        const room = (): Promise<unknown> =>
          a.saga(async (onFailure) => {
            await hotel.step(a, "room");
            onFailure("leave", () => hotel.effects.push("leave"));
            const spa = a.saga(async (onSpaFailure) => {
              await hotel.step(a, "spa");
              onSpaFailure("release", () => hotel.desk("release"));
              await a.step("massage", () => Promise.reject(new Permanent("sold out")));
            });
            await spa.catch(ignore);
          });
        const trip = a.saga(async (onFailure) => {
          await hotel.step(a, "pay");
          onFailure("refund", () => hotel.effects.push("refund"));
          await room();
          onFailure("check out", () => hotel.effects.push("check out"));
          await a.waitSignal("confirm");
        });
        await Promise.race([trip, a.waitSignal("give up")]);
        await hotel.step(a, "apologize");
      };
      const [sent, hotel] = await start(t, handler, {}, worker);
      await waitsFor(sent, "confirm");
      await sent.signal("give up", null);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual(hotel.effects, ["pay", "room", "spa", "check out", "refund", "apologize", "release"]);
    });

    test("an outer saga leaves a late compensation to the inner saga, and keeps the race that it has won", async (t) => {
      const winners = new Set<unknown>();
      const handler: Handler = async (a, hotel) => {
        const fail = (name: string): Promise<unknown> => a.step(name, () => Promise.reject(new Permanent("sold out")));
        const booking = (name: string, undo: () => unknown, inside?: () => Promise<unknown>): Promise<unknown> =>
          a.saga(async (onFailure) => {
            await hotel.step(a, name);
            onFailure(`undo_${name}`, undo);
            await inside?.().catch(ignore);
            await fail(`confirm ${name}`);
          });
        const spa = (): Promise<unknown> => booking("spa", () => hotel.call(a, "release"));
        const room = (): Promise<unknown> => booking("room", () => hotel.step(a, "leave"), spa);
        const trip = booking("pay", () => hotel.call(a, "refund"), room);
        const late = a.waitSignal("late");
        winners.add(await Promise.race([trip.catch(() => "saga"), late.then(() => "signal")]));
        await late;
      };
      const [sent, hotel] = await start(t, handler, {}, worker);
      await until(() => winners.size > 0, "the race");
      await sent.signal("late", null);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual([[...winners], hotel.effects], [["saga"], ["pay", "room", "spa", "leave", "release", "refund"]]);
    });

    test("a saga stays completed after two inner sagas have failed to compensate", async (t) => {
      const handler: Handler = (a, hotel) =>
        a.saga(async (onFailure) => {
          onFailure("refund", () => hotel.effects.push("refund"));
          await a.saga(async (onRoomFailure) => {
            onRoomFailure("leave", () => hotel.effects.push("leave"));
            await hotel.soldOut(a, { release: () => hotel.desk("release") }).catch(ignore);
            await hotel.soldOut(a, { unlock: () => hotel.step(a, "key"), cancel: () => hotel.call(a, "call") }).catch(ignore);
          });
          onFailure("check out", () => hotel.effects.push("check out"));
          await a.step("confirm", () => Promise.reject(new Permanent("sold out")));
        });
      const [sent, hotel] = await start(t, (a, h) => handler(a, h).catch(ignore), {}, worker);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual(hotel.effects, ["key", "check out", "refund", "release", "call"]);
    });

    test("a late compensation does not overtake a branch that I/O delays", async (t) => {
      const winners = new Set<unknown>();
      const handler: Handler = async (a, hotel) => {
        const rival = setTimeout(20).then(() => hotel.step(a, "rival"));
        const release = (): Promise<void> => until(() => winners.size > 0, "the race").then(() => hotel.desk("release"));
        const booking = (async () => [await hotel.soldOut(a, { release }).catch(ignore)])();
        winners.add(await Promise.race([booking.then(() => "saga"), rival.then(() => "rival")]));
        await booking;
        await hotel.step(a, "apologize");
        await a.sleep("after", 0);
      };
      const [sent, hotel] = await start(t, handler, {}, worker);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual([[...winners], hotel.effects], [["rival"], ["rival", "apologize", "release"]]);
    });

    test("a late compensation precedes the next compensation, although the handler may be waiting for I/O", async (t) => {
      const [sent, hotel] = await start(t, (a, h) => handMade(h.book(a).catch(ignore)), {}, worker);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual(hotel.effects, ["refund", "call"]);
    });

    test("a retry repeats a failed compensation that is added after I/O", async (t) => {
      const handler: Handler = (a, hotel) =>
        a.saga(async (onFailure) => {
          onFailure("refund", () => hotel.effects.push("refund"));
          await setTimeout(20);
          onFailure("release", () => hotel.call(a, "call"));
          throw new Permanent("sold out");
        });
      const [sent, hotel] = await start(t, handler, {}, worker);
      await heal(sent, hotel);
      await dies(sent, /^sold out$/);
      assert.deepEqual(hotel.effects, ["refund", "call"]);
    });

    test("a late compensation precedes the rejection of a request", async (t) => {
      const handler: Handler = async (a, hotel) => {
        const request = await a.nextRequest("book");
        await hotel.book(a).catch(() => request.reject("sold out"));
        await a.sleep("after", 0);
      };
      const [sent, hotel] = await start(t, handler, {}, worker);
      await assert.rejects(sent.ask("book", null, PATIENCE), /sold out/);
      await heal(sent, hotel);
      await sent.result(PATIENCE);
      assert.deepEqual(hotel.effects, ["refund", "call"]);
    });

    test("a cancellation does not undo a saga that has completed before a late compensation", async (t) => {
      const handler: Handler = async (a, hotel) => {
        await hotel.book(a).catch(ignore);
        await a.saga((onFailure) => hotel.step(a, "hostel").then(() => onFailure("leave", () => hotel.effects.push("leave"))));
        await a.waitSignal("finish");
      };
      const [sent, hotel] = await start(t, handler, {}, worker);
      await waitsFor(sent, "finish");
      await sent.cancel();
      await heal(sent, hotel);
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(hotel.effects, ["refund", "hostel", "call"]);
    });
  });
}

const reserve: Handler = (a, hotel) => a.saga(() => hotel.step(a, "reserve")).catch(ignore);

/** Handlers that start a saga inside a step, until the desks are open. */
const enclosed: Record<string, Handler> = {
  "a step": (a, hotel) => a.step("book", () => reserve(a, hotel)),
  "a step with a policy": (a, hotel) => a.step("book", () => reserve(a, hotel), POLICY).catch(ignore),
  "two steps": (a, hotel) => a.step("trip", () => a.step("book", () => reserve(a, hotel))),
};

for (const [where, book] of Object.entries(enclosed)) {
  test(`a saga inside ${where} stops its task until the code is corrected`, async (t) => {
    const handler: Handler = (a, hotel) =>
      a.saga(async (onFailure) => {
        await hotel.step(a, "charge");
        onFailure("refund", () => hotel.effects.push("refund"));
        await (hotel.isOpen ? reserve : book)(a, hotel);
      });
    const [sent, hotel] = await start(t, handler, { maxAttempts: 3 });
    await dies(sent, /^a saga starts inside step "book"/);
    assert.deepEqual(hotel.effects, ["charge"]);
    hotel.isOpen = true;
    await sent.retry();
    await sent.result(PATIENCE);
    assert.deepEqual(hotel.effects, ["charge", "reserve"]);
  });
}

test("a saga inside a compensation stops its task until the code is corrected", async (t) => {
  const [sent, hotel] = await start(t, (a, h) => h.book(a, () => (h.isOpen ? h.step(a, "reserve") : reserve(a, h))));
  await dies(sent, /^a saga starts inside a compensation, in "release": call its steps/);
  hotel.isOpen = true;
  await sent.retry();
  await dies(sent, /^sold out$/);
  assert.deepEqual(hotel.effects, ["reserve", "refund"]);
});

test("the entry of an encrypted task's failed compensation is not encrypted", async (t) => {
  const [sent, hotel] = await start(t, (a, h) => h.book(a).catch(() => h.step(a, "apologize")), { keys: newKeys() });
  await dies(sent, /./);
  assert.deepEqual(await entriesOf(sent), [["release", "call"]]);
  hotel.isOpen = true;
  await sent.retry();
  await sent.result(PATIENCE);
  assert.deepEqual(hotel.effects, ["refund", "apologize", "call"]);
});

test("a replay test follows a history with a late compensation", async (t) => {
  const hotel = new Hotel();
  const booking = flow((a) => hotel.book(a).catch(() => hotel.step(a, "apologize")).then(() => hotel.isOpen && a.waitSignal("finish")));
  serve(t, [booking]);
  const sent = await booking.submit();
  await heal(sent, hotel);
  await waitsFor(sent, "finish");
  const { outcome, unused, wouldRun } = await replay(booking, await sent.record());
  assert.deepEqual([outcome, unused, wouldRun], ["pending", [], []]);
});

test("inline mode does not hide a failed compensation behind a cancellation", async (t) => {
  const hotel = new Hotel();
  const booking = flow((a) => hotel.book(a).catch(() => hotel.step(a, "apologize")).then(() => a.waitSignal("finish")));
  t.after(inline([booking]).close);
  const sent = await booking.submit();
  await sent.cancel();
  await dies(sent, /the desk is closed/);
  assert.deepEqual(hotel.effects, ["refund", "apologize"]);
});
