/**
 * Keeps a worker's session alive for handlers that are still running after the worker's shutdown.
 *
 * Nothing can interrupt a handler on the event loop. If its task were released, the next attempt would run concurrently
 * with the handler. So the session holds the task until the handler finishes or hangs, or until the process exits. This
 * module never keeps the process alive.
 */

import { clearInterval, setInterval } from "node:timers";

import { NoMaster } from "../core/errors.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Identity } from "./identity.js";
import { released, threw } from "./report.js";
import type { Keeper } from "./standby.js";
import type { Stream } from "./stream.js";
import { killSubprocesses } from "./subprocesses.js";
import { type Ended, type Table, toBody } from "./table.js";
import type { Watchdog } from "./watchdog.js";

const TICK_MILLISECONDS = 250;
/** The timeout for sending a report. */
const REPORT_TIMEOUT_SECONDS = 2;

/**
 * Keeps the session alive after a shutdown, until the running attempts have finished, and then ends the session. The
 * standby thread sends the heartbeats meanwhile. The stream stays open too, because the masters expire a draining
 * worker's session one second after its stream closes.
 */
export function linger(me: Identity, table: Table, keeper: Keeper, watchdog: Watchdog, stream: Stream | undefined): void {
  let unconfirmed: Ended[] = [];
  let sending = false;

  const nextBody = (): Json => {
    unconfirmed = [...unconfirmed, ...table.nextReports()];
    return { ...toBody(unconfirmed), goodbye: table.running().length === 0 };
  };

  const onExit = (): void => {
    table.releaseAll();
    keeper.reportBlocking(nextBody(), REPORT_TIMEOUT_SECONDS);
  };

  const tick = async (): Promise<void> => {
    keeper.vitals.tick = now();
    for (const attempt of watchdog.check(table.running())) {
      killSubprocesses((owner) => owner === attempt);
      table.finish(attempt, attempt.stopReason === "draining" ? released(attempt) : threw(attempt, new Error("the handler hangs")));
    }
    if (sending) {
      return;
    }
    const body = nextBody();
    if (unconfirmed.length === 0 && !body.goodbye) {
      return;
    }
    if (body.goodbye) {
      stream?.stopAttaching();
    }
    sending = true;
    const error = await me.ask("report", body, { patience: REPORT_TIMEOUT_SECONDS, answerTime: REPORT_TIMEOUT_SECONDS })
      .then(() => undefined, (e: Error) => e);
    sending = false;
    if (error instanceof NoMaster && !body.goodbye) {
      return;
    }
    if (error) {
      me.log(`no master took the reports of the last handlers: ${error.message}`);
    }
    unconfirmed = [];
    if (body.goodbye) {
      clearInterval(timer);
      process.off("exit", onExit);
      watchdog.close();
      keeper.close();
      await stream?.close(false);
    }
  };

  const timer = setInterval(() => void tick(), TICK_MILLISECONDS).unref();
  process.on("exit", onExit);
  stream?.unref();
}
