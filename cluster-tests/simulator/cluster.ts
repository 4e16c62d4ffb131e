/**
 * Cluster: the machines of one simulated run, what befalls them, and what must hold of them.
 *
 *   model + scenario ──▶ Cluster.run ──▶ every output sealed, or a Violation
 *
 * Machine 0 coordinates and has the outputs; after every end but the good one its user runs the
 * same command again. The others hold leases. Where the run measures first, measuring.ts has the rest.
 */

import { RESERVE_BYTES } from '../../daemon/core/estimate/fit.ts';
import type { Source } from '../../daemon/ports/index.ts';
import type { Offloading } from '../../daemon/roles/guests/offloading.ts';
import { partOfLinks } from '../../daemon/roles/membership/split-links.ts';
import { PlacementRecord } from '../../daemon/roles/outputs/placement-record.ts';
import type { Run } from '../../daemon/roles/runs/open-run.ts';
import { outputFaults, runFaults } from '../../daemon/roles/shared/faults.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { FaultError } from '../../proto/fault.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import { Account } from './account.ts';
import { applyFailure } from './apply-failure.ts';
import { buildsOf, type WorldBuild } from './builds.ts';
import { generatedJob, runJob } from './command.ts';
import { hold, type Life, type Plant, runIdOf } from './daemons.ts';
import { CoordinatorFiles, OUT } from './fakes/coordinator-files.ts';
import { type DiskWitness, FakeDisk } from './fakes/disk.ts';
import { FragmentDisk } from './fakes/fragment-store.ts';
import { downloadedRemote } from './fakes/hub.ts';
import { FakeNetwork, peerIdOf, peerOf } from './fakes/network.ts';
import { fakeSource, SourceWriter } from './fakes/source.ts';
import type { SimulatedGuests } from './guests.ts';
import { LeaseAccount } from './lease-account.ts';
import { inventMachine, Machine } from './machine.ts';
import type { Measuring } from './measuring.ts';
import type { GeneratedModel } from './model.ts';
import type { Rng } from './rng.ts';
import { openPorts } from './run-ports.ts';
import type { PlannedFailure, Scenario } from './scenario.ts';
import { hardwareOf, linkOf, timedMachine } from './speeds.ts';
import { presetWindows, type Streaming } from './streaming.ts';
import { Violation } from './violation.ts';
import { Died, type Process, type World } from './world.ts';

// From the end of all trouble to the last sealed output: some time-outs one after the other.
const RECOVERY_MS_MAX = 15 * 60_000;
// The same of a matrix that is measured before.
const MEASURE_MS_MAX = 5 * 60_000;
// After an error the user runs the command again.
const AGAIN_MS = 5_000;
const DELIVERY_MS = 1000;
// More of them in a calm world are no bad luck.
const FAULTS_WHEN_CALM_MAX = 3;
// Workers wait some minutes for a coordinator that went away.
const AFTERMATH_MS = 4 * 60_000;
// A run with speeds begins when all its machines are there.
const CONNECTED_MS = 1000;
const DAMAGED_SALT = 13;
const COORDINATOR = peerIdOf('coordinator');

interface ClusterParts {
  readonly world: World;
  readonly model: GeneratedModel;
  readonly scenario: Scenario;
  readonly plant: Plant;
  readonly measuring?: Measuring;
  readonly streaming?: Streaming | undefined;
  readonly simulatedGuests?: SimulatedGuests;
}

export class Cluster {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #model: GeneratedModel;
  readonly #scenario: Scenario;
  readonly #plant: Plant;
  readonly #measuring: Measuring | undefined;
  readonly #streaming: Streaming | undefined;
  readonly #simulatedGuests: SimulatedGuests | undefined;
  readonly account: Account;
  readonly #leases: LeaseAccount;
  readonly #network: FakeNetwork;
  readonly #machines: Machine[] = [];
  /** How many calls each worker works on. */
  readonly #held = new Map<Process, () => number>();
  readonly #files: CoordinatorFiles;
  readonly #sourceWriter: SourceWriter;
  readonly #builds: ReturnType<typeof buildsOf>;
  #drain = new AbortController();
  #diskSteps = 0;
  #faultsWhenCalm = 0;
  /** Extents that were written were not committed when the file was closed. */
  #isThrownAway = false;
  #isDone = false;
  /** How long a run with `speeds` took. */
  doneMs = 0;
  /** The codes of what ended runs before the good one. */
  readonly faults: string[] = [];

  constructor({
    world,
    model,
    scenario,
    plant,
    measuring,
    streaming,
    simulatedGuests,
  }: ClusterParts) {
    this.#simulatedGuests = simulatedGuests;
    this.#world = world;
    this.#rng = world.rng;
    this.#model = model;
    // A test may have put parts into the scenario that leave no place for these.
    const isTroubled = scenario.kind === 'troubled';
    // What an older program has said may come late, and differs as that of a damaged machine does.
    const mayRepeat = isTroubled && scenario.older === undefined;
    const isSpare = mayRepeat && scenario.coordinatorWorks;
    this.#scenario = {
      ...scenario,
      repeats: mayRepeat ? scenario.repeats : 0,
      damaged: isSpare ? scenario.damaged : undefined,
    };
    this.#plant = plant;
    this.#measuring = measuring;
    this.#streaming = streaming;
    this.#files = measuring?.files ?? new CoordinatorFiles();
    this.#sourceWriter = measuring?.sourceWriter ?? new SourceWriter(world);
    this.#builds = buildsOf(scenario.older);
    this.account = new Account(model, this.#builds.older.salt || undefined);
    this.#leases = new LeaseAccount(model.plan, measuring?.stageOrder ?? 'sequential');
    this.#network = new FakeNetwork(world, {
      sent: (blob, bytes) => this.account.seeSent(blob, bytes),
      said: (from, to, message) => {
        if (from === COORDINATOR && !simulatedGuests?.isGuest(to))
          this.#leases.seeSaid(to, message);
      },
      parted: (self, other) => {
        if (self === COORDINATOR) this.#leases.seeParted(other);
      },
    });
    this.#network.trouble = scenario.network;
    if (scenario.speeds) this.#network.latencyMsMax = 1;
    this.#network.hintCopies = scenario.hintCopies;
    for (let index = 0; index <= scenario.workers; index++) this.#machines.push(this.#build(index));
    const frail = this.#machines[scenario.frail ?? -1];
    if (frail !== undefined && scenario.coordinatorWorks) this.#network.frail.add(frail.name);
  }

  /** Processes that were ended from outside. */
  get deaths(): number {
    return this.#machines.reduce((sum, { deaths }) => sum + deaths, 0);
  }

  /** @throws Violation, or what the roles threw and should not have */
  async run(): Promise<void> {
    const { calmFromMs, startsMs, misfortunes, isRepeated } = this.#scenario;
    const [coordinator, ...workers] = this.#machines;
    if (this.#scenario.outputs !== undefined) await this.#placeOutputs();
    coordinator?.startIn(10);
    for (const [index, worker] of workers.entries()) worker.startIn(startsMs[index] ?? 0);
    for (const failure of misfortunes) {
      this.#world.at(failure.atMs, undefined, 'misfortune', () => this.#befall(failure));
    }
    this.#world.at(calmFromMs, undefined, 'calm', () => this.#calm());
    const recoveryMs = RECOVERY_MS_MAX + (this.#measuring === undefined ? 0 : MEASURE_MS_MAX);
    await this.#runUntilDone(calmFromMs, recoveryMs);
    this.#checkEnd();
    if (isRepeated) await this.#repeatCommand(recoveryMs);
    await this.#checkAftermath();
  }

  async #runUntilDone(troubleMs: number, recoveryMs: number): Promise<void> {
    const inTime = this.#world.at(troubleMs + recoveryMs, undefined, 'too late', () => {
      throw new Violation(`not done ${recoveryMs} ms after the last trouble`);
    });
    const end = await this.#world.run(() => this.#isDone);
    if (end !== 'over') throw new Violation(end);
    inTime();
    this.#measuring?.check();
  }

  /** The account refuses a file that is sealed twice, or has other bytes. */
  async #repeatCommand(recoveryMs: number): Promise<void> {
    const [coordinator] = this.#machines;
    this.#isDone = false;
    coordinator?.leave();
    coordinator?.startIn(AGAIN_MS);
    await this.#runUntilDone(this.#scenario.calmFromMs, recoveryMs);
  }

  #build(index: number): Machine {
    const isCoordinator = index === 0;
    const name = isCoordinator ? COORDINATOR : peerIdOf(`worker${index}`);
    const disk = this.#watchedDisk(index, name);
    const generated =
      this.#measuring?.inventMachine(isCoordinator) ??
      inventMachine(this.#rng, this.#scenario, this.#model.plan, {
        isCoordinator,
        outputBytes: this.#outputBytes(name),
      });
    const { speeds } = this.#scenario;
    const { speed, offer } =
      this.#simulatedGuests?.equip(index, name, generated) ??
      (speeds ? timedMachine(speeds, index) : generated);
    const role = isCoordinator
      ? 'coordinator'
      : this.#simulatedGuests?.has(index)
        ? 'guest'
        : 'worker';
    const fragments = new FragmentDisk(this.#rng, offer.diskBytes);
    // What is repeated is leased beside the rest, and waits at its worker until there is memory.
    const memoryBytes = this.#scenario.repeats > 0 ? Number.POSITIVE_INFINITY : offer.ramBytes;
    if (!isCoordinator) this.#leases.addWorker(name, memoryBytes);
    const live = async (process: Process): Promise<void> => {
      const build = this.#buildOf(index);
      const { hello, ...peer } = peerOf(name, role, offer);
      const { far, damaged } = this.#scenario;
      process.hardware = speeds && hardwareOf(speeds, index);
      const named = {
        ...peer,
        hello: { ...hello, selfTests: String(build.salt) },
        ...(speeds && { link: () => linkOf(speeds) }),
        ...(far?.machine === index && { isFar: true, link: () => far.link }),
      };
      const life: Life = {
        ...{ process, build, disk, fragments, offer, machine: index },
        network: this.#network.join(process, named),
        speed: { ...speed, salt: build.salt + (damaged === index ? DAMAGED_SALT : 0) },
      };
      if (isCoordinator) await this.#coordinate(life);
      else this.#held.set(process, await this.#hold(life));
    };
    return new Machine({ world: this.#world, name, network: this.#network, disk, fragments, live });
  }

  /** A machine is upgraded when it is down for the first time, or when all is calm. */
  #buildOf(index: number): WorldBuild {
    const { calmFromMs, outputs } = this.#scenario;
    const isLater = (this.#machines[index]?.deaths ?? 0) > 0;
    const isCalm = this.#world.nowMs >= calmFromMs;
    // Outputs of the older program on other machines are in nobody's way.
    return isLater || isCalm || outputs !== undefined ? this.#builds.newest : this.#builds.older;
  }

  #hold(life: Life): Promise<() => number> {
    if (this.#simulatedGuests?.has(life.machine)) {
      return this.#simulatedGuests.visit(life, this.#measuring?.toolsOf(life));
    }
    const plan = this.#scenario.outputs && this.#model.plan;
    return hold(life, { plant: this.#plant, plan, stages: this.#measuring?.toolsOf(life) });
  }

  #watchedDisk(index: number, name: PeerId): FakeDisk {
    const { badWrites, fullAtWrite } = this.#scenario;
    const witness: DiskWitness = {
      ...this.account.witnessOf(name),
      closed: (isDirty) => {
        if (isDirty && index === 0) this.#isThrownAway = true;
      },
      step: () => this.#countDiskStep(index),
    };
    const disk = new FakeDisk(this.#rng, witness, () => this.#dieAtDisk(index));
    disk.trouble.badWrites = badWrites;
    if (index === 0) disk.trouble.fullAtWrite = fullAtWrite;
    return disk;
  }

  /** As a former run of the same command would have: the workers in turn, and this machine. */
  async #placeOutputs(): Promise<void> {
    const [coordinator] = this.#machines;
    if (coordinator && this.#measuring?.stageOrder === 'interleaved') {
      // The ids of drafts are unknown here, but a small disk also sends them to the workers.
      // Without a reliable worker, no disk would have space for them.
      const { workers, frail } = this.#scenario;
      if (workers === 1 && frail !== undefined) return;
      coordinator.disk.freeBytes = RESERVE_BYTES + 2 * this.#outputBytes(COORDINATOR);
      return;
    }
    const files = await this.#files.openPlacements().open(runIdOf(this.#model.plan));
    const record = new PlacementRecord(files, OUT);
    const machines = [...this.#machines.slice(1), undefined];
    for (const [index, output] of this.#model.plan.outputs.entries()) {
      const peer = machines[index % machines.length]?.name;
      if (peer !== undefined) await record.set(output, { peer, name: peer });
    }
  }

  /** Room for all outputs beside what is offered for the source. */
  #outputBytes(name: PeerId): number {
    const { outputs, tightDisk } = this.#scenario;
    if (outputs === undefined || (tightDisk && name === peerIdOf('worker1'))) return 0;
    return this.#model.plan.outputs.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
  }

  /** The command is run again after every end but the good one. */
  async #coordinate(life: Life): Promise<void> {
    // Calibrating again takes long, so only `isRepeated` asks for it.
    if (this.#isDone && this.#measuring) return;
    const machine = this.#machines[0];
    this.#drain = new AbortController();
    this.#isThrownAway = false;
    const { name } = life.process;
    try {
      const home = { ...life, network: partOfLinks(life.network, 'home') };
      const { signal } = this.#drain;
      await (this.#simulatedGuests?.command(life, (offloading) =>
        this.#command(home, signal, offloading),
      ) ?? this.#command(life, signal));
      this.#world.tell(() => `${name} has done all`);
      this.#isDone = true;
      this.doneMs = this.#world.nowMs - CONNECTED_MS;
    } catch (thrown) {
      // As in start-run.ts.
      const isDrained = this.#drain.signal.aborted && thrown === this.#drain.signal.reason;
      const error = isDrained ? new FaultError(runFaults.interrupted) : thrown;
      if (!(error instanceof FaultError)) throw error;
      // A finished file of the older program is in the way: its owner wants the newer one.
      const isInTheWay = !!this.#scenario.older && error.kind.code === outputFaults.otherPlan.code;
      this.#world.tell(() => `${name} ends: ${error.message}`);
      this.faults.push(error.kind.code);
      if (isInTheWay) life.disk.deleteFinished(error.detail.file ?? '');
      else this.#checkFault(error);
      // A daemon outlives a failed command, and a calm run loses no message.
      if (this.#scenario.kind === 'calm')
        await life.process.later(DELIVERY_MS, 'messages delivered', () => undefined);
      machine?.leave();
      machine?.startIn(AGAIN_MS);
    }
  }

  async #command(life: Life, drain: AbortSignal, offloading?: Offloading): Promise<void> {
    const { process } = life;
    const scenario = this.#scenario;
    if (scenario.speeds) await process.later(CONNECTED_MS, 'connected', () => undefined);
    await this.#sourceWriter.waitUntilRestored(process);
    const source = this.#openSource(process);
    const draw = () =>
      this.#streaming?.isChecked === false ? 1 : this.#rng.between(0, 999) / 1000;
    const ports = {
      ...openPorts(life, { scenario, plant: this.#plant, files: this.#files, source }),
      offloading,
      repeats: scenario.repeats > 0 ? { share: scenario.repeats, draw } : undefined,
    };
    await presetWindows(scenario, ports);
    const report = (event: RunEvent): void => this.#seeEvent(life, event);
    const context = { ports, report, drain, observe: (run: Run) => this.#observe(run) };
    if (this.#measuring) await this.#measuring.run(life, context);
    else await runJob(generatedJob(this.#model, scenario), context);
  }

  #openSource(process: Process): Source {
    const source = fakeSource(process, this.#rng, this.#model.files, this.#sourceWriter);
    // Guests only help with a source that is on a hub.
    const remote =
      this.#measuring?.openRemote(process) ?? (this.#simulatedGuests && downloadedRemote);
    return (
      this.#streaming?.open(process, source, this.#measuring?.openRemote(process)) ?? {
        ...source,
        remote,
      }
    );
  }

  get #damaged(): PeerId | undefined {
    return this.#machines[this.#scenario.damaged ?? -1]?.name;
  }

  #observe(run: Run): Run {
    // A run that restarts may calibrate after it has quantized.
    this.#leases.clear();
    const onAttested: Run['onAttested'] = (work) => {
      if ('peer' in work && work.peer === this.#damaged) this.#streaming?.seeBadBlocks();
    };
    return { ...run, onAttested, windows: this.#streaming?.observe(run.windows) ?? run.windows };
  }

  #seeEvent({ process, build }: Life, event: RunEvent): void {
    if (event.type === 'notice') this.#world.tell(() => `${process.name} says: ${event.text}`);
    if (event.type === 'output') this.account.seeDigest(event.file, event.sha256, build.salt !== 0);
    const endsStage =
      event.type === 'mix' || (event.type === 'output' && event.file.includes('_MIX'));
    // A calibration that has to leave out a chunk discards the drafts.
    const restarts = event.type === 'notice' && event.text.includes('starts again at the first');
    if (endsStage || restarts) this.#leases.beginStage();
    if (event.type !== 'mismatch') return;
    this.#world.tell(() => `${event.peer} has damaged memory`);
    if (event.peer !== this.#damaged) throw new Violation(`${event.peer} is wrongly blamed`);
  }

  #checkFault(error: FaultError): void {
    const isInterrupted = error.kind.code === runFaults.interrupted.code;
    if (isInterrupted && this.#isThrownAway) {
      throw new Violation('the run was interrupted and has not kept what was finished');
    }
    if (isInterrupted && !this.#drain.signal.aborted) throw error;
    const isCalm = this.#world.nowMs >= this.#scenario.calmFromMs;
    if (isCalm && ++this.#faultsWhenCalm > FAULTS_WHEN_CALM_MAX) throw error;
  }

  #countDiskStep(index: number): 'before' | 'after' | undefined {
    const { deathAtDisk } = this.#scenario;
    if (index !== (deathAtDisk?.machine ?? 0)) return undefined;
    return this.#diskSteps++ === deathAtDisk?.step ? deathAtDisk.when : undefined;
  }

  #dieAtDisk(index: number): never {
    const machine = this.#machines[index];
    if (machine !== undefined && index > 0) this.#leases.seeDeath(machine.name);
    if (this.#scenario.deathAtDisk?.how === 'kill') machine?.kill();
    else machine?.cutPower();
    machine?.startIn(this.#rng.skewed(10, 20_000));
    throw new Died();
  }

  #befall({ machine: index, what }: PlannedFailure): void {
    const machine = this.#machines[index];
    if (machine === undefined) return;
    applyFailure(what, machine, {
      world: this.#world,
      network: this.#network,
      leases: this.#leases,
      sourceWriter: this.#sourceWriter,
      interrupt: () => this.#drain.abort(),
    });
  }

  #calm(): void {
    this.#network.calm();
    for (const [index, machine] of this.#machines.entries()) {
      machine.disk.trouble.badWrites = 0;
      machine.disk.trouble.fullUntilMs = 0;
      machine.fragments.fullUntilMs = 0;
      if (machine.process !== undefined) machine.process.stalledUntilMs = 0;
      if (this.#scenario.older !== undefined && machine.deaths === 0) machine.kill();
      // The one that was to die stays away.
      if (this.#scenario.kind !== 'one death' || index === 0) machine.startIn(0);
    }
  }

  /** The daemons live on; whatever they held for the run they must let go of. */
  async #checkAftermath(): Promise<void> {
    this.#network.calm();
    await this.#world.pass(AFTERMATH_MS);
    for (const [process, held] of this.#held) {
      if (!process.isAlive || held() === 0) continue;
      throw new Violation(`${process.name} still holds ${held()} calls of a run that ended`);
    }
    // Where the end was heard, the copies of the source are deleted as well.
    const left = this.#machines.find(({ fragments }) => fragments.bytes > 0);
    if (this.#scenario.kind === 'calm' && left !== undefined) {
      throw new Violation(`${left.name} still has source bytes of a run that ended`);
    }
  }

  #checkEnd(): void {
    const { kind, outputs } = this.#scenario;
    const places = outputs === 'left' ? this.#machines : this.#machines.slice(0, 1);
    if (!this.account.isComplete(places.map(({ name }) => name))) {
      throw new Violation('the run says it is done, and it is not');
    }
    for (const { name, fragments } of this.#machines) {
      if (fragments.bytesPeak > fragments.bytesMax)
        throw new Violation(`${name} kept too many fragments`);
    }
    // What a machine takes with it that assembles is made again.
    if (kind === 'troubled' || (kind === 'one death' && outputs !== undefined)) return;
    const repeated = this.#leases.repeatedWithoutNeed();
    // Each bad write damages one extent, which any worker may make again.
    const corruptions = this.#machines.reduce((sum, { disk }) => sum + disk.corruptions, 0);
    if (repeated.length > corruptions)
      throw new Violation(`leased again without need: ${repeated}`);
    if (this.#machines.some(({ fragments }) => fragments.refusals > 0)) {
      throw new Violation('a worker was given more source than it has room for');
    }
    // Layers are measured by several machines, each of which has their weights.
    if (kind === 'calm' && this.#measuring === undefined) this.#checkSent();
  }

  #checkSent(): void {
    const again = this.account.sentAgain();
    if (again.length > 0) throw new Violation(`sent more than once: ${again.join('; ')}`);
    const sent = this.account.sentBytes.get('source') ?? 0;
    if (!this.#scenario.coordinatorWorks && sent !== this.#model.plan.sourceBytes) {
      throw new Violation(`${sent} source bytes sent instead of ${this.#model.plan.sourceBytes}`);
    }
  }
}
